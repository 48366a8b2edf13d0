// Calls KMS, STS and IAM with the AWS SDK for Go, version 1.
package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/aws/aws-sdk-go/aws"
	"github.com/aws/aws-sdk-go/aws/credentials"
	"github.com/aws/aws-sdk-go/aws/session"
	"github.com/aws/aws-sdk-go/service/iam"
	"github.com/aws/aws-sdk-go/service/kms"
	"github.com/aws/aws-sdk-go/service/sts"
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

func main() {
	settings := must(session.NewSession(&aws.Config{
		Endpoint:    aws.String(os.Getenv("AWS_ENDPOINT_URL")),
		Region:      aws.String(os.Getenv("AWS_REGION")),
		Credentials: credentials.NewEnvCredentials(),
	}))
	client := kms.New(settings)
	key := must(client.CreateKey(nil)).KeyMetadata.KeyId
	otherKey := must(client.CreateKey(nil)).KeyMetadata.KeyId

	pairs := aws.StringMap(map[string]string{"city": "Zürich"})
	encrypt := &kms.EncryptInput{KeyId: key, Plaintext: []byte("secret"), EncryptionContext: pairs}
	ciphertext := must(client.Encrypt(encrypt)).CiphertextBlob
	decrypt := &kms.DecryptInput{CiphertextBlob: ciphertext, EncryptionContext: pairs}
	check(string(must(client.Decrypt(decrypt)).Plaintext) == "secret", "plaintext")
	generate := &kms.GenerateDataKeyInput{KeyId: key, KeySpec: aws.String("AES_256")}
	check(len(must(client.GenerateDataKey(generate)).Plaintext) == 32, "data key")

	listed := map[string]bool{}
	record := func(page *kms.ListKeysOutput, _ bool) bool {
		listed[*page.Keys[0].KeyId] = true
		return true
	}
	err := client.ListKeysPages(&kms.ListKeysInput{Limit: aws.Int64(1)}, record)
	check(err == nil && listed[*key] && listed[*otherKey], fmt.Sprint("pages: ", listed, err))
	grants := must(client.ListGrants(&kms.ListGrantsInput{KeyId: key})).Grants
	check(grants != nil && len(grants) == 0, "grants")

	_, err = client.DescribeKey(&kms.DescribeKeyInput{KeyId: aws.String("alias/missing")})
	var notFound *kms.NotFoundException
	check(errors.As(err, &notFound) && notFound.RequestID() != "", fmt.Sprint("error: ", err))

	identity := must(sts.New(settings).GetCallerIdentity(nil))
	check(*must(iam.New(settings).GetUser(nil)).User.Arn == *identity.Arn, "identity")
	fmt.Println(aws.SDKVersion)
}
