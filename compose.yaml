# A development server with two regions: docker compose up. See docs/getting-started.md.
# It accepts any credentials and its traffic is unencrypted, so never store real secrets in it.
services:
  kms:
    image: concord-kms:0.8.0
    build:
      context: .
      args: [CONCORD_COMMIT]
    pull_policy: never
    command: >-
      dev --regions us-east-1,eu-west-1 --listen 0.0.0.0:4599 --folder /var/lib/concord/dev
      --account 111122223333 --any-credentials --seed /seed.toml
    ports:
      - 127.0.0.1:4599-4600:4599-4600
    volumes:
      - keys:/var/lib/concord
      - ./examples/seed.toml:/seed.toml:ro
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # The port responds only once the server is ready. The image has no curl.
    healthcheck:
      test: [CMD, bash, -c, 'exec 3<>/dev/tcp/127.0.0.1/4599 && printf "GET / HTTP/1.0\r\n\r\n" >&3 && grep -q ^HTTP <&3']
      interval: 5s
      start_period: 30s

volumes:
  keys:
