package backup

import (
	"errors"
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// bucketHost begins the host of an endpoint in the virtual-hosted style.
const bucketHost = "{bucket}."

// parseEndpoint returns a service's URL, and how its buckets are addressed.
func parseEndpoint(text, bucket string) (*url.URL, minio.BucketLookupType, error) {
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	lookup := minio.BucketLookupAuto // the path style, except for a few large providers
	if scheme, host, found := strings.Cut(text, "://"+bucketHost); found {
		text, lookup = scheme+"://"+host, minio.BucketLookupDNS
	}
	u, err := url.Parse(strings.TrimRight(text, "/"))
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "":
		return nil, lookup, errors.New("the endpoint must look like https://s3.example.com or https://{bucket}.s3.example.com, without credentials")
	case path.Base(u.Path) == bucket:
		return nil, lookup, errors.New("the endpoint ends with the bucket's name; leave that out, since the address has it")
	}
	return u, lookup, nil
}

// belowPath sends requests to a service that lives below a path, which the S3 client does not support. The signature
// covers the path, so each request is signed again.
type belowPath struct {
	next    http.RoundTripper
	base    *url.URL
	options S3Options
}

// RoundTrip implements http.RoundTripper.
func (t belowPath) RoundTrip(r *http.Request) (*http.Response, error) {
	// The header has "Credential=KEY/DATE/REGION/s3/aws4_request".
	scope, _, _ := strings.Cut(r.Header.Get("Authorization"), "/s3/aws4_request")
	r = r.Clone(r.Context())
	r.URL.RawPath = t.base.EscapedPath() + r.URL.EscapedPath()
	r.URL.Path = t.base.Path + r.URL.Path
	o := t.options
	return t.next.RoundTrip(signer.SignV4(*r, o.AccessKeyID, o.SecretAccessKey, o.SessionToken, path.Base(scope)))
}
