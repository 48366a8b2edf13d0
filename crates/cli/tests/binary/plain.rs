//! Mock operations with fixed responses.

/// Implements operations that always return the given message, or an empty one. The signatures are spelled
/// out as `tonic::async_trait` would expand them, because that attribute cannot see inside macros.
macro_rules! plain {
    ($($name:ident: $request:path => $response:path $({ $($member:ident: $value:expr),* $(,)? })?),* $(,)?) => { $(
        fn $name<'node, 'call>(
            &'node self,
            request: tonic::Request<$request>,
        ) -> std::pin::Pin<
            Box<dyn Future<Output = Result<tonic::Response<$response>, tonic::Status>> + Send + 'call>,
        >
        where
            'node: 'call,
        {
            #[allow(unused_mut)]
            let mut response = <$response>::default();
            $($(response.$member = $value;)*)?
            Box::pin(async move { self.0.respond(stringify!($name), &request, response).await })
        }
    )* };
}

pub(crate) use plain;
