package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/testenv"
)

// setAWSEnvironment replaces the process's AWS variables, which minio-go reads, with settings such as "AWS_REGION=a". The storage,
// STS and the metadata service are all at serverURL, so that no request leaves the machine. $URL stands for serverURL, and $FILE
// for the returned file, which contains "identity-1".
func setAWSEnvironment(t *testing.T, serverURL, settings string) (tokenFile string) {
	for _, setting := range os.Environ() {
		if name, _, _ := strings.Cut(setting, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	tokenFile = filepath.Join(t.TempDir(), "token")
	writeIdentityToken(t, tokenFile, 1)
	const endpoints = "AWS_ENDPOINT_URL=$URL AWS_ENDPOINT_URL_STS=$URL/sts AWS_EC2_METADATA_SERVICE_ENDPOINT=$URL/ "
	for setting := range strings.FieldsSeq(endpoints + settings) {
		name, value, _ := strings.Cut(setting, "=")
		t.Setenv(name, strings.NewReplacer("$URL", serverURL, "$FILE", tokenFile).Replace(value))
	}
	return tokenFile
}

func writeIdentityToken(t *testing.T, file string, number int) {
	if err := os.WriteFile(file, fmt.Appendf(nil, "identity-%d", number), 0o600); err != nil {
		t.Fatal(err)
	}
}

// startRoleServer starts a mock of STS, the container agents, the metadata service and a bucket. It numbers the credentials that it
// issues, and the first credentials need renewal at once. The object s3://backups/one contains the session token of its request.
func startRoleServer(t *testing.T) (serverURL string) {
	const (
		jsonFormat = `{"Code": "Success", "AccessKeyId": "a", "SecretAccessKey": "b", "Token": "session-%d", "Expiration": "%s"}`
		stsFormat  = `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>a</AccessKeyId><SecretAccessKey>b</SecretAccessKey>
<SessionToken>session-%d</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult>
</AssumeRoleWithWebIdentityResponse>`
	)
	var issued atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		identity := fmt.Sprint("identity-", issued.Load()+1)
		issue := func(format string, authorized bool) {
			if !authorized {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			number := issued.Add(1)
			fmt.Fprintf(w, format, number, time.Now().Add(time.Duration(number-1)*time.Hour).Format(time.RFC3339))
		}
		switch r.Method + " " + r.URL.Path {
		case "POST /sts":
			issue(stsFormat, r.FormValue("WebIdentityToken") == identity && r.FormValue("RoleArn") == "backup")
		case "GET /pod":
			issue(jsonFormat, r.Header.Get("Authorization") == identity)
		case "GET /container":
			issue(jsonFormat, r.Header.Get("Authorization") == "fixed")
		case "PUT /latest/api/token":
			fmt.Fprint(w, "instance")
		case "GET /latest/meta-data/iam/security-credentials/":
			fmt.Fprint(w, "backup")
		case "GET /latest/meta-data/iam/security-credentials/backup":
			issue(jsonFormat, r.Header.Get("X-Aws-Ec2-Metadata-Token") == "instance")
		case "GET /backups/one":
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			fmt.Fprint(w, r.Header.Get("X-Amz-Security-Token"))
		case "GET /hung":
			<-r.Context().Done()
		default:
			fmt.Fprint(w, "{}")
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func openBucketFromEnvironment(t *testing.T) (*Bucket, error) {
	return OpenBucket(t.Context(), "s3://backups/one", os.LookupEnv, testenv.Timeout)
}

func TestRoleCredentialsAreRenewedOnlyWhenTheyExpire(t *testing.T) {
	for name, settings := range map[string]string{
		"web identity": "AWS_WEB_IDENTITY_TOKEN_FILE=$FILE AWS_ROLE_ARN=backup",
		"pod identity": "AWS_CONTAINER_CREDENTIALS_FULL_URI=$URL/pod AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=$FILE",
		"container":    "AWS_CONTAINER_CREDENTIALS_FULL_URI=$URL/container AWS_CONTAINER_AUTHORIZATION_TOKEN=fixed",
		"instance":     "AWS_EC2_METADATA_DISABLED=false",
	} {
		t.Run(name, func(t *testing.T) {
			tokenFile := setAWSEnvironment(t, startRoleServer(t), settings)
			b, err := openBucketFromEnvironment(t)
			if err != nil {
				t.Fatal(err)
			}
			for i, want := range []string{"session-1", "session-2", "session-2"} {
				writeIdentityToken(t, tokenFile, i+1)
				if got := string(readBackup(t, b)); got != want {
					t.Errorf("request %d had the session token %q, want %q", i+1, got, want)
				}
			}
		})
	}
}

// The address of ECS's agent is fixed, so the test replaces it before the first request.
func TestTaskRoleIsPreferredToInstanceRole(t *testing.T) {
	serverURL := startRoleServer(t)
	setAWSEnvironment(t, serverURL,
		"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/container AWS_CONTAINER_AUTHORIZATION_TOKEN=fixed AWS_EC2_METADATA_DISABLED=false")
	role, err := awsEnvironment(os.LookupEnv).selectRole(&url.URL{}, "", testenv.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	if role.Endpoint != "" {
		t.Errorf("the provider has the endpoint %q, want none, which selects the agent", role.Endpoint)
	}
	role.Endpoint = serverURL + role.Container.CredentialsRelativeURI
	if got, err := role.RetrieveWithCredContext(nil); got.SessionToken != "session-1" {
		t.Errorf("the provider returned the session token %q and the error %v, want session-1", got.SessionToken, err)
	}
}

func TestUnusableS3SettingsAreNamedAndNeverSelectAnotherRole(t *testing.T) {
	serverURL := startRoleServer(t)
	const instance = "AWS_EC2_METADATA_DISABLED=false "
	for _, x := range []struct{ settings, want string }{
		{"", "set AWS_EC2_METADATA_DISABLED=false"},
		{"AWS_EC2_METADATA_DISABLED=true", "missing S3 credentials"},
		{"AWS_EC2_METADATA_DISABLED=maybe", "AWS_EC2_METADATA_DISABLED must be true or false"},
		{instance + "AWS_S3_FORCE_PATH_STYLE=dns", "AWS_S3_FORCE_PATH_STYLE must be true or false"},
		{instance + "AWS_SECRET_ACCESS_KEY=b", "set both"},
		{instance + "AWS_WEB_IDENTITY_TOKEN_FILE=$FILE.absent", "AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN: open "},
		{instance + "AWS_WEB_IDENTITY_TOKEN_FILE=eyJ" + strings.Repeat("a", 60), "AWS_ROLE_ARN: expected a file name"},
		{instance + "AWS_CONTAINER_CREDENTIALS_FULL_URI=$URL/pod", "AWS_CONTAINER_CREDENTIALS_FULL_URI: 403"},
		{instance + "AWS_CONTAINER_CREDENTIALS_FULL_URI=$URL/other", "the response has no access key"},
	} {
		setAWSEnvironment(t, serverURL, x.settings)
		b, err := openBucketFromEnvironment(t)
		if err == nil {
			_, err = b.Open()
		}
		if !strings.Contains(fmt.Sprint(err), x.want) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("with %q, the error is %v, want an error with %q that is not fs.ErrNotExist", x.settings, err, x.want)
		}
	}
}

// OpenBucket sends no request.
func TestWebIdentityDefaultsToAmazonSTSOnlyForAmazonS3(t *testing.T) {
	const settings = "AWS_WEB_IDENTITY_TOKEN_FILE=$FILE.absent AWS_ENDPOINT_URL_STS="
	for _, endpoint := range []string{"", "https://s3.eu-west-1.amazonaws.com"} {
		setAWSEnvironment(t, endpoint, settings)
		if _, err := openBucketFromEnvironment(t); err != nil {
			t.Errorf("with the endpoint %q, OpenBucket failed: %v", endpoint, err)
		}
	}
	setAWSEnvironment(t, "http://127.0.0.1:0", settings)
	if _, err := openBucketFromEnvironment(t); !strings.Contains(fmt.Sprint(err), "set AWS_ENDPOINT_URL_STS") {
		t.Errorf("with another store, OpenBucket returned %v, want an error that names AWS_ENDPOINT_URL_STS", err)
	}
}

func TestHungRequestForCredentialsTimesOut(t *testing.T) {
	setAWSEnvironment(t, startRoleServer(t), "AWS_CONTAINER_CREDENTIALS_FULL_URI=$URL/hung")
	b, err := OpenBucket(t.Context(), "s3://backups/one", os.LookupEnv, 20*time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	b.stallTimeout = testenv.Timeout
	if _, err := b.Open(); !strings.Contains(fmt.Sprint(err), "cannot get S3 credentials") {
		t.Errorf("Open returned %v, want an error about the credentials", err)
	}
}

// A presigned URL shows the host and the region without a request.
func TestS3SettingsSelectHostAndRegion(t *testing.T) {
	const virtualHosted = "AWS_S3_FORCE_PATH_STYLE=false"
	for _, x := range []struct{ endpoint, settings, object, region string }{
		{"", "", "backups.s3.dualstack.us-east-1.amazonaws.com/one", "us-east-1"},
		{"", "AWS_REGION=us-west-2", "backups.s3.dualstack.us-west-2.amazonaws.com/one", "us-west-2"},
		{"", "AWS_ENDPOINT_URL_S3=https://s3.eu-west-1.amazonaws.com", "backups.s3.eu-west-1.amazonaws.com/one", "eu-west-1"},
		{"https://s3.eu-west-1.amazonaws.com", "", "backups.s3.eu-west-1.amazonaws.com/one", "eu-west-1"},
		{"https://s3.eu-west-1.amazonaws.com", "AWS_REGION=us-west-2", "backups.s3.us-west-2.amazonaws.com/one", "us-west-2"},
		{"https://s3.amazonaws.com", "AWS_REGION=af-south-1", "backups.s3.af-south-1.amazonaws.com/one", "af-south-1"},
		{"https://s3-accelerate.amazonaws.com", "", "backups.s3-accelerate.amazonaws.com/one", "us-east-1"},
		{"https://s3-accelerate.amazonaws.com", "AWS_REGION=us-west-2", "backups.s3-accelerate.amazonaws.com/one", "us-west-2"},
		{"https://store.example", "", "store.example/backups/one", "us-east-1"},
		{"https://store.example", virtualHosted, "backups.store.example/one", "us-east-1"},
		{"http://127.0.0.1:9000", virtualHosted, "127.0.0.1:9000/backups/one", "us-east-1"},
	} {
		setAWSEnvironment(t, x.endpoint, "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b "+x.settings)
		b, err := openBucketFromEnvironment(t)
		if err != nil {
			t.Fatal(err)
		}
		got, err := b.core.PresignedGetObject(t.Context(), b.bucket, b.key, time.Minute, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got.Host+got.Path != x.object || !strings.Contains(got.RawQuery, x.region) {
			t.Errorf("with %s and %q, the URL is %s, want %s signed for %s", x.endpoint, x.settings, got, x.object, x.region)
		}
	}
}

func TestRequestsGoToAmazonEndpointThatUserHasSet(t *testing.T) {
	check := func(host, bucket, want string) {
		t.Helper()
		setAWSEnvironment(t, "https://"+host, "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b")
		b, err := OpenBucket(t.Context(), "s3://"+bucket+"/one", os.LookupEnv, testenv.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		got, err := b.core.PresignedGetObject(t.Context(), b.bucket, b.key, time.Minute, nil) // sends no request
		if err != nil {
			t.Fatalf("with the endpoint %s, the bucket %s has no URL: %v", host, bucket, err)
		}
		if got.Host+got.Path != want {
			t.Errorf("with the endpoint %s, the object is at %s, want %s", host, got.Host+got.Path, want)
		}
	}
	for _, host := range []string{
		"s3.eu-west-1.amazonaws.com", "s3.dualstack.eu-west-1.amazonaws.com", "s3.cn-north-1.amazonaws.com.cn",
		"s3-fips.us-east-2.amazonaws.com", "s3-fips.dualstack.us-east-2.amazonaws.com",
		"bucket.vpce-1a2b3c4d-5e6f.s3.eu-west-1.vpce.amazonaws.com",
	} {
		check(host, "backups", "backups."+host+"/one")
		check(host, "backups.example", host+"/backups.example/one")
	}
	for _, host := range []string{
		"s3.amazonaws.com", "s3-external-1.amazonaws.com", "s3-eu-west-1.amazonaws.com", "s3-accelerate.dualstack.amazonaws.com",
		"s3.eu-west-1.amazonaws.com:8443", "s3.xx-future-1.amazonaws.com",
	} {
		check(host, "backups", "backups."+host+"/one")
	}
}
