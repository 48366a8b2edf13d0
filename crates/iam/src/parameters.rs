//! The parameters that each IAM operation supports. Any other parameter is rejected, because it would have no
//! effect.

use crate::Form;
use crate::form::is_list;
use kms_domain::KmsError;

/// A line for each operation: its name, then its parameters.
const SUPPORTED: &str = include_str!("parameters.txt");

fn supported_by(operation: &str) -> Option<Vec<&'static str>> {
    let mut lines = SUPPORTED.lines().map(|line| line.split(' '));
    lines.find_map(|mut words| (words.next() == Some(operation)).then(|| words.collect()))
}

/// Rejects the first parameter that `operation` would not read. [`Form::check_lists`] checks list members.
pub(crate) fn check(operation: &str, form: &Form) -> Result<(), KmsError> {
    let supported = supported_by(operation).unwrap_or_default();
    let is_supported = |name: &str| match name.split_once('.') {
        Some((list, _)) => supported.contains(&list) && is_list(list),
        None => supported.contains(&name),
    };
    let Some(name) = form.parameters().keys().find(|name| !is_supported(name)) else {
        return Ok(());
    };
    let supported = if supported.is_empty() {
        "no parameters".to_owned()
    } else {
        supported.join(", ")
    };
    Err(KmsError::Validation(format!(
        "{operation} does not support the parameter {name:.64}. It takes {supported}."
    )))
}

#[cfg(test)]
mod tests {
    use super::supported_by;
    use crate::{Form, IamOperation};

    #[test]
    fn every_operation_lists_parameters_that_forms_know() {
        for operation in IamOperation::ALL {
            let names = supported_by(operation).expect(operation).into_iter();
            let form = Form::new(names.map(|name| (name.to_owned(), String::new())).collect());
            assert_eq!(form.check_names(), Ok(()), "{operation}");
        }
    }
}
