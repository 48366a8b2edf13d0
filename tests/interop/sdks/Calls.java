import com.amazonaws.auth.EnvironmentVariableCredentialsProvider;
import com.amazonaws.client.builder.AwsClientBuilder;
import com.amazonaws.services.identitymanagement.AmazonIdentityManagementClient;
import com.amazonaws.services.kms.AWSKMSClient;
import com.amazonaws.services.kms.model.*;
import com.amazonaws.services.securitytoken.AWSSecurityTokenServiceClient;
import com.amazonaws.services.securitytoken.model.GetCallerIdentityRequest;
import com.amazonaws.util.VersionInfoUtils;
import java.nio.ByteBuffer;
import java.util.HashSet;
import java.util.Map;

/** Calls KMS, STS and IAM with the AWS SDK for Java, version 1. */
public class Calls {
    static void check(boolean condition, String subject) {
        if (!condition) {
            throw new AssertionError("unexpected " + subject);
        }
    }

    static <T> T build(AwsClientBuilder<?, T> builder) {
        builder.setEndpointConfiguration(new AwsClientBuilder.EndpointConfiguration(
                System.getenv("AWS_ENDPOINT_URL"), System.getenv("AWS_REGION")));
        builder.setCredentials(new EnvironmentVariableCredentialsProvider());
        return builder.build();
    }

    public static void main(String[] arguments) {
        var kms = build(AWSKMSClient.builder());
        var key = kms.createKey().getKeyMetadata().getKeyId();
        var otherKey = kms.createKey().getKeyMetadata().getKeyId();

        var context = Map.of("city", "Zürich");
        var secret = ByteBuffer.wrap(new byte[] {1, 2, 3});
        var encrypt = new EncryptRequest().withKeyId(key).withPlaintext(secret);
        var ciphertext = kms.encrypt(encrypt.withEncryptionContext(context)).getCiphertextBlob();
        var decrypt = new DecryptRequest().withCiphertextBlob(ciphertext).withEncryptionContext(context);
        check(kms.decrypt(decrypt).getPlaintext().equals(secret), "plaintext");
        var dataKey = kms.generateDataKey(new GenerateDataKeyRequest().withKeyId(key).withKeySpec("AES_256"));
        check(dataKey.getPlaintext().remaining() == 32, "data key");
        check(dataKey.getSdkResponseMetadata().getRequestId() != null, "absence of a request id");

        var listed = new HashSet<String>();
        String marker = null;
        do {
            var page = kms.listKeys(new ListKeysRequest().withLimit(1).withMarker(marker));
            listed.add(page.getKeys().get(0).getKeyId());
            marker = page.isTruncated() ? page.getNextMarker() : null;
        } while (marker != null);
        check(listed.contains(key) && listed.contains(otherKey), "pages");
        check(kms.listGrants(new ListGrantsRequest().withKeyId(key)).getGrants().isEmpty(), "grants");

        try {
            kms.describeKey(new DescribeKeyRequest().withKeyId("alias/missing"));
            check(false, "success for a missing key");
        } catch (NotFoundException error) {
            check(error.getRequestId() != null, "absence of the error's request id");
        }

        var sts = build(AWSSecurityTokenServiceClient.builder());
        var iam = build(AmazonIdentityManagementClient.builder());
        var identity = sts.getCallerIdentity(new GetCallerIdentityRequest());
        check(iam.getUser().getUser().getArn().equals(identity.getArn()), "identity");
        System.out.println(VersionInfoUtils.getVersion());
    }
}
