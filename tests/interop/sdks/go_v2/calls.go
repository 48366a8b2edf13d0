// Calls KMS, STS and IAM with the AWS SDK for Go, version 2.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/iam"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/aws/aws-sdk-go-v2/service/sts"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(condition bool, subject string) {
	if !condition {
		panic("unexpected " + subject)
	}
}

func resolveEndpoint(_, region string, _ ...any) (aws.Endpoint, error) {
	return aws.Endpoint{URL: os.Getenv("AWS_ENDPOINT_URL"), SigningRegion: region}, nil
}

func main() {
	ctx := context.Background()
	id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
	settings := aws.Config{
		EndpointResolverWithOptions: aws.EndpointResolverWithOptionsFunc(resolveEndpoint),
		Region:                      os.Getenv("AWS_REGION"),
		Credentials:                 credentials.NewStaticCredentialsProvider(id, secret, ""),
	}
	client := kms.NewFromConfig(settings)
	key := must(client.CreateKey(ctx, nil)).KeyMetadata.KeyId
	otherKey := must(client.CreateKey(ctx, nil)).KeyMetadata.KeyId

	pairs := map[string]string{"city": "Zürich"}
	encrypt := &kms.EncryptInput{KeyId: key, Plaintext: []byte("secret"), EncryptionContext: pairs}
	ciphertext := must(client.Encrypt(ctx, encrypt)).CiphertextBlob
	decrypt := &kms.DecryptInput{CiphertextBlob: ciphertext, EncryptionContext: pairs}
	check(string(must(client.Decrypt(ctx, decrypt)).Plaintext) == "secret", "plaintext")
	generate := &kms.GenerateDataKeyInput{KeyId: key, KeySpec: types.DataKeySpecAes256}
	check(len(must(client.GenerateDataKey(ctx, generate)).Plaintext) == 32, "data key")

	listed := map[string]bool{}
	pages := kms.NewListKeysPaginator(client, &kms.ListKeysInput{Limit: aws.Int32(1)})
	for pages.HasMorePages() {
		listed[*must(pages.NextPage(ctx)).Keys[0].KeyId] = true
	}
	check(listed[*key] && listed[*otherKey], "pages")
	grants := must(client.ListGrants(ctx, &kms.ListGrantsInput{KeyId: key})).Grants
	check(grants != nil && len(grants) == 0, "grants")

	_, err := client.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: aws.String("alias/missing")})
	var notFound *types.NotFoundException
	var response *http.ResponseError
	check(errors.As(err, &notFound), fmt.Sprint("error: ", err))
	check(errors.As(err, &response) && response.ServiceRequestID() != "", "absence of a request id")

	identity := must(sts.NewFromConfig(settings).GetCallerIdentity(ctx, nil))
	check(*must(iam.NewFromConfig(settings).GetUser(ctx, nil)).User.Arn == *identity.Arn, "identity")
	fmt.Println(aws.SDKVersion)
}
