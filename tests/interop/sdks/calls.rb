# Calls KMS and STS with the AWS SDK for Ruby, version 3. Debian does not package its IAM client.

require "aws-sdk-kms"

def check(condition, subject)
  raise "unexpected #{subject}" unless condition
end

Aws.config.update(
  endpoint: ENV.fetch("AWS_ENDPOINT_URL"),
  region: ENV.fetch("AWS_REGION"),
  credentials: Aws::Credentials.new(ENV.fetch("AWS_ACCESS_KEY_ID"), ENV.fetch("AWS_SECRET_ACCESS_KEY"))
)
kms = Aws::KMS::Client.new
keys = Array.new(2) { kms.create_key.key_metadata.key_id }
key_id = keys.first

encryption_context = { "city" => "Zürich" }
ciphertext_blob = kms.encrypt(key_id:, plaintext: "secret", encryption_context:).ciphertext_blob
check(kms.decrypt(ciphertext_blob:, encryption_context:).plaintext == "secret", "plaintext")
check(kms.generate_data_key(key_id:, key_spec: "AES_256").plaintext.bytesize == 32, "data key")

listed = kms.list_keys(limit: 1).each_page.map { |page| page.keys.first.key_id }
check((keys - listed).empty?, "pages")
check(kms.list_grants(key_id:).grants == [], "grants")

begin
  kms.describe_key(key_id: "alias/missing")
  check(false, "success for a missing key")
rescue Aws::KMS::Errors::NotFoundException => e
  check(e.message.include?("alias/missing"), "error message")
  check(e.context[:request_id], "absence of a request id")
end

check(Aws::STS::Client.new.get_caller_identity.arn.include?(":user/"), "identity")
puts Aws::CORE_GEM_VERSION
