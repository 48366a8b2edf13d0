// Calls KMS and STS with the AWS SDK for C++. The conda-forge package has no KMS or IAM client, so the KMS
// calls use the KMS client's base class, which signs requests and parses responses.

#include <aws/core/AmazonSerializableWebServiceRequest.h>
#include <aws/core/Aws.h>
#include <aws/core/Version.h>
#include <aws/core/auth/AWSAuthSigner.h>
#include <aws/core/auth/AWSCredentialsProvider.h>
#include <aws/core/client/AWSClient.h>
#include <aws/core/client/AWSErrorMarshaller.h>
#include <aws/core/platform/Environment.h>
#include <aws/core/utils/HashingUtils.h>
#include <aws/core/utils/json/JsonSerializer.h>
#include <aws/sts/STSClient.h>

#include <iostream>
#include <set>
#include <stdexcept>

using namespace Aws::Client;
using Aws::Environment::GetEnv;
using Aws::Utils::Json::JsonValue;
using Credentials = Aws::Auth::EnvironmentAWSCredentialsProvider;

void check(bool condition, const Aws::String& subject) {
    if (!condition) throw std::runtime_error("unexpected " + subject);
}

struct KmsRequest : Aws::AmazonSerializableWebServiceRequest {
    Aws::String operation;
    JsonValue body;

    const char* GetServiceRequestName() const override { return operation.c_str(); }
    Aws::String SerializePayload() const override { return body.View().WriteReadable(); }
    Aws::Http::HeaderValueCollection GetHeaders() const override {
        return {{"content-type", "application/x-amz-json-1.1"},
                {"x-amz-api-version", "2014-11-01"},
                {"X-Amz-Target", "TrentService." + operation}};
    }
};

struct KmsClient : AWSJsonClient {
    using AWSJsonClient::AWSJsonClient;

    JsonOutcome send(const Aws::String& operation, const JsonValue& body) const {
        KmsRequest request;
        request.operation = operation;
        request.body = body;
        return MakeRequest(Aws::Http::URI(GetEnv("AWS_ENDPOINT_URL")), request);
    }

    JsonValue call(const Aws::String& operation, const JsonValue& body) const {
        auto outcome = send(operation, body);
        if (!outcome.IsSuccess()) throw std::runtime_error(outcome.GetError().GetMessage());
        return outcome.GetResult().GetPayload();
    }
};

void checkKms(const KmsClient& kms) {
    auto make = [&] { return kms.call("CreateKey", {}).View().GetObject("KeyMetadata").GetString("KeyId"); };
    auto key = make(), otherKey = make();
    auto withKey = [&] { return JsonValue().WithString("KeyId", key); };
    auto context = JsonValue().WithString("city", "Zürich");
    auto withContext = [&] { return withKey().WithObject("EncryptionContext", context); };

    auto encrypted = kms.call("Encrypt", withContext().WithString("Plaintext", "c2VjcmV0"));
    auto ciphertext = encrypted.View().GetString("CiphertextBlob");
    auto decrypted = kms.call("Decrypt", withContext().WithString("CiphertextBlob", ciphertext));
    check(decrypted.View().GetString("Plaintext") == "c2VjcmV0", "plaintext");
    auto generated = kms.call("GenerateDataKey", withKey().WithString("KeySpec", "AES_256"));
    auto dataKey = Aws::Utils::HashingUtils::Base64Decode(generated.View().GetString("Plaintext"));
    check(dataKey.GetLength() == 32, "data key");

    std::set<Aws::String> listed;
    for (auto request = JsonValue().WithInteger("Limit", 1);;) {
        auto page = kms.call("ListKeys", request);
        listed.insert(page.View().GetArray("Keys")[0].GetString("KeyId"));
        if (!page.View().GetBool("Truncated")) break;
        request.WithString("Marker", page.View().GetString("NextMarker"));
    }
    check(listed.count(key) && listed.count(otherKey), "pages");
    check(kms.call("ListGrants", withKey()).View().GetArray("Grants").GetLength() == 0, "grants");

    auto error = kms.send("DescribeKey", JsonValue().WithString("KeyId", "alias/missing")).GetError();
    check(error.GetExceptionName() == "NotFoundException", "error: " + error.GetMessage());
    check(!error.GetRequestId().empty(), "absence of a request id");
}

int main() {
    Aws::SDKOptions options;
    Aws::InitAPI(options);
    // The clients must be destroyed before the SDK shuts down.
    {
        ClientConfigurationInitValues initial;
        initial.shouldDisableIMDS = true;
        ClientConfiguration settings(initial);
        settings.endpointOverride = GetEnv("AWS_ENDPOINT_URL");
        settings.region = GetEnv("AWS_REGION");
        auto credentials = std::make_shared<Credentials>();
        auto signer = std::make_shared<AWSAuthV4Signer>(credentials, "kms", settings.region);
        checkKms(KmsClient(settings, signer, std::make_shared<JsonErrorMarshaller>()));
        auto identity = Aws::STS::STSClient(credentials, settings).GetCallerIdentity();
        check(identity.IsSuccess() && !identity.GetResult().GetArn().empty(), "identity");
    }
    Aws::ShutdownAPI(options);
    std::cout << Aws::Version::GetVersionString() << '\n';
}
