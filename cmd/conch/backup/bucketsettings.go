package backup

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/conch-lock/conch/internal/secretfile"
)

// awsEnvironment looks up the AWS_* variables that configure a [Bucket].
type awsEnvironment func(name string) (string, bool)

// get returns the first value that is not empty.
func (e awsEnvironment) get(names ...string) string {
	for _, name := range names {
		if value, _ := e(name); strings.TrimSpace(value) != "" {
			return strings.TrimSpace(value) // values from environment files and secrets may end with a newline
		}
	}
	return ""
}

// isFalse reports whether a boolean variable is explicitly false.
func (e awsEnvironment) isFalse(name string) (bool, error) {
	value, err := strconv.ParseBool(cmp.Or(e.get(name), "true"))
	if err != nil {
		return false, fmt.Errorf("%s must be true or false, got %q", name, e.get(name))
	}
	return !value, nil
}

// endpoint returns the URL of the storage, or "" if the user has set none.
func (e awsEnvironment) endpoint() string { return e.get("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL") }

// clientOptions returns the storage's host, and the options of its client except for the transport.
func (e awsEnvironment) clientOptions(stallTimeout time.Duration) (host string, options *minio.Options, err error) {
	endpoint := cmp.Or(e.endpoint(), "https://s3.amazonaws.com")
	at, err := url.Parse(endpoint)
	if err != nil || at.Host == "" || (at.Scheme != "http" && at.Scheme != "https") || strings.Trim(at.Path, "/") != "" {
		return "", nil, fmt.Errorf("AWS_ENDPOINT_URL must be a URL such as https://HOST:PORT, got %q", endpoint)
	}
	options = &minio.Options{
		Secure: at.Scheme == "https",
		Region: cmp.Or(e.get("AWS_REGION", "AWS_DEFAULT_REGION"), regionOfEndpoint(at)),
	}
	virtualHosted, err := e.isFalse("AWS_S3_FORCE_PATH_STYLE")
	if err != nil {
		return "", nil, err
	}
	if virtualHosted && net.ParseIP(at.Hostname()) == nil { // An IP address has no subdomains.
		options.BucketLookup = minio.BucketLookupDNS
	}
	// A request for credentials times out before its operation does, so that the error names the right service.
	options.Creds, err = e.selectCredentials(at, options.Region, stallTimeout/2)
	return at.Host, options, err
}

// regionOfEndpoint returns the region in the name of an Amazon endpoint, or else the default region.
func regionOfEndpoint(storage *url.URL) string {
	region := s3utils.GetRegionFromURL(*storage)
	if !strings.Contains(region, "-") { // minio-go takes "accelerate" in s3-accelerate.amazonaws.com for a region.
		return "us-east-1"
	}
	return region
}

// pinEndpoint makes a client send its requests to its own endpoint. minio-go would replace an Amazon endpoint with the dual-stack name
// of the region, which VPC endpoints and allow-lists miss. The client of any other store ignores both settings.
func pinEndpoint(client *minio.Client, bucket, region string) {
	at := client.EndpointURL()
	client.SetS3EnableDualstack(strings.Contains(at.Host, "dualstack"))
	// In the following cases, minio-go still looks up the name of the region's endpoint.
	switch {
	case !strings.HasSuffix(regionOfEndpoint(at), region) && !strings.HasPrefix(at.Host, "s3-accelerate."):
		// The endpoint of another region would reject the requests.
	case s3utils.IsAmazonExpressRegionalEndpoint(*at):
		// The objects of a directory bucket are at the endpoint of its zone.
	case strings.Contains(bucket, "."):
		// minio-go rejects a fixed host for such a bucket.
	default:
		client.SetS3TransferAccelerate(at.Host) // Despite its name, this method only sets a fixed host.
	}
}

// selectCredentials returns the access key, or else a role. Half of an access key is an error, and does not select another identity.
func (e awsEnvironment) selectCredentials(storage *url.URL, region string, timeout time.Duration) (*credentials.Credentials, error) {
	id, secret := e.get("AWS_ACCESS_KEY_ID"), e.get("AWS_SECRET_ACCESS_KEY")
	switch {
	case id != "" && secret != "":
		return credentials.NewStaticV4(id, secret, e.get("AWS_SESSION_TOKEN")), nil
	case id != "" || secret != "":
		return nil, errors.New("missing S3 credentials: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	role, err := e.selectRole(storage, region, timeout)
	if err != nil {
		return nil, err
	}
	return credentials.New(role), nil
}

// selectRole returns the provider of the first role that is configured. The provider reads the role's other variables from the
// process's environment. It would fall back to the instance metadata service, so it is returned only for an explicit choice.
func (e awsEnvironment) selectRole(storage *url.URL, region string, timeout time.Duration) (*roleProvider, error) {
	// minio-go never cancels a request for credentials. Without a timeout, one hung request would block all later backups.
	transport := &http.Transport{DisableKeepAlives: true}
	p := &roleProvider{Region: region, Client: &http.Client{Transport: transport, Timeout: timeout}}
	p.EKSIdentity.TokenFile = e.get("AWS_WEB_IDENTITY_TOKEN_FILE")
	p.Container.CredentialsRelativeURI = e.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
	p.Container.CredentialsFullURI = e.get("AWS_CONTAINER_CREDENTIALS_FULL_URI")
	useInstanceRole, err := e.isFalse("AWS_EC2_METADATA_DISABLED")
	switch {
	case p.EKSIdentity.TokenFile != "":
		p.source = "the web identity in AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN"
		// AWS_ENDPOINT_URL does not apply here, because it usually names a host that serves only S3.
		p.Endpoint = e.get("AWS_ENDPOINT_URL_STS")
		if p.Endpoint == "" && !s3utils.IsAmazonEndpoint(*storage) { // minio-go would send the token for another store to Amazon.
			return nil, fmt.Errorf("%s is not Amazon S3: set AWS_ENDPOINT_URL_STS to the service that accepts the token in "+
				"AWS_WEB_IDENTITY_TOKEN_FILE", storage.Host)
		}
		transport.Proxy = http.ProxyFromEnvironment // The other services are local to the machine.
	case p.Container.CredentialsRelativeURI != "":
		p.source = "the container's role at AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"
	case p.Container.CredentialsFullURI != "":
		p.source = "the container's role at AWS_CONTAINER_CREDENTIALS_FULL_URI"
	case err != nil:
		return nil, err
	case useInstanceRole:
		p.source = "the instance's role"
		p.Endpoint = strings.TrimSuffix(e.get("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	default:
		return nil, errors.New("missing S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, give the container a role, " +
			"or set AWS_EC2_METADATA_DISABLED=false to use the instance's role")
	}
	return p, nil
}

// roleProvider fetches the temporary credentials of a role, which minio-go renews before they expire.
type roleProvider struct {
	credentials.IAM
	source string // names the role in errors, which would otherwise seem to come from the storage
}

// RetrieveWithCredContext implements [credentials.Provider].
func (p *roleProvider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	value, err := p.IAM.RetrieveWithCredContext(cc)
	if err == nil && (value.AccessKeyID == "" || value.SecretAccessKey == "") {
		err = errors.New("the response has no access key")
	}
	if err != nil {
		// The cause is not wrapped, because a missing token file must not pass for a missing backup.
		return credentials.Value{}, fmt.Errorf("cannot get S3 credentials for %s: %v", p.source, secretfile.Redact(err))
	}
	return value, nil
}
