package backup

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"

	"github.com/minio/minio-go/v7"

	"github.com/steppe-project/steppe/internal/retry"
)

// mayPass reports whether a request's error may be transient, so that a retry is worthwhile.
func mayPass(err error) bool {
	var untrusted *tls.CertificateVerificationError
	if errors.As(err, &untrusted) || errors.Is(err, http.ErrSchemeMismatch) {
		return false
	}
	answer := minio.ToErrorResponse(err)
	return answer.StatusCode == 0 || retry.TransientStatus(answer.StatusCode) || answer.Code == "RequestTimeout" || answer.Code == "BadDigest"
}

// explain adds the likely cause to the error of a request.
func (s *s3Store) explain(err error) error {
	var untrusted *tls.CertificateVerificationError
	var network net.Error
	answer := minio.ToErrorResponse(err)
	switch {
	case answer.Code == "NoSuchKey":
		return fs.ErrNotExist
	case answer.StatusCode != 0:
		return fmt.Errorf("%s (%d %.60s: %.200q)", likelyCause(answer), answer.StatusCode, answer.Code, answer.Message)
	case errors.As(err, &untrusted):
		return fmt.Errorf("its certificate is not trusted; if it has a private CA, give that with -s3-ca-cert: %w", untrusted)
	case errors.Is(err, http.ErrSchemeMismatch):
		return errors.New("the endpoint does not use TLS; if that is intended, write it with http://")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return s.stallError()
	case errors.Is(err, context.DeadlineExceeded) && !errors.As(err, new(*net.OpError)):
		return fmt.Errorf("it is too slow: the transfer did not end within %s", s3CallTimeout)
	case errors.As(err, &network) && network.Timeout():
		return s.stallError()
	}
	return fmt.Errorf("it cannot be reached; check the endpoint and the network: %w", err)
}

func (s *s3Store) stallError() error {
	return fmt.Errorf("it stalls: nothing moved for %s, also when tried again; check the service and the network", s.stall)
}

func likelyCause(answer minio.ErrorResponse) string {
	switch answer.Code {
	case "NoSuchBucket":
		return "there is no such bucket; create it, or check its name and the endpoint, which some services want as https://{bucket}.HOST"
	case "InvalidAccessKeyId":
		return "the service does not know the access key; check it and the endpoint"
	case "SignatureDoesNotMatch":
		return "the secret access key is wrong"
	case "ExpiredToken", "InvalidToken":
		return "the session token is not valid any more; backups need credentials that last"
	case "RequestTimeTooSkewed", "RequestNotReadyYet":
		return "this machine's clock differs too much from the service's; set it right"
	case "AuthorizationHeaderMalformed", "PermanentRedirect", "InvalidRegion", "IllegalLocationConstraintException":
		return "the region is probably wrong; name the bucket's with -s3-region"
	case "SecondLevelDomainForbidden", "PathStyleDomainForbidden", "VirtualHostDomainRequired":
		return "the service wants the bucket in the host name; write the endpoint as https://{bucket}.HOST"
	case "InvalidObjectState":
		return "the object was moved to an archive class; restore it there, and exempt the backups from that rule"
	case "QuotaExceeded", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded", "InsufficientStorage":
		return bucketFull
	}
	switch status := answer.StatusCode; {
	case status == http.StatusInsufficientStorage:
		return bucketFull
	case status == http.StatusForbidden || status == http.StatusUnauthorized:
		return "access is denied; the credentials must allow to list, read, write and delete below the prefix"
	case status >= 500:
		return "the service fails; it may be full or overloaded"
	}
	return "the service refuses the request"
}

const bucketFull = "the bucket is full; make room there, or keep fewer backups"
