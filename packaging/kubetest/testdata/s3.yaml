backup:
  every: 1h
  url: s3://backups/conch/
  env:
    - {name: AWS_ENDPOINT_URL, value: "http://10.250.0.1:9000"}
    - {name: AWS_REGION, value: us-east-1}
    - {name: AWS_ACCESS_KEY_ID, value: test-user}
    - {name: AWS_SECRET_ACCESS_KEY, value: test-password}
