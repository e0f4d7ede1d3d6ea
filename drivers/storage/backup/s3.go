package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/steppe-project/steppe/internal/retry"
)

const (
	defaultStallTimeout = 20 * time.Second
	// s3CallTimeout aborts a very slow transfer. It is shorter than callTimeout, so that a node gets the S3 error before its
	// own call times out.
	s3CallTimeout = 8 * time.Minute
	// patientStalls is how long a request is retried, as a multiple of the stall timeout: five minutes by default.
	patientStalls = 15
	// firstAttempts limits the attempts until the service has answered once, so that a mistyped endpoint is reported quickly.
	firstAttempts = 5
	// idleConnections is above the number of requests that a restore makes at a time.
	idleConnections = 64
)

// S3Options say how to reach a bucket. No other source of credentials is ever asked.
type S3Options struct {
	// Endpoint is the URL or host of a service other than Amazon's.
	Endpoint string
	// Region is asked from the service if it is empty.
	Region                                     string
	AccessKeyID, SecretAccessKey, SessionToken string
	// CACert holds certificates in PEM form that are trusted beside the machine's.
	CACert string
	// StallTimeout is how long a connection may move no byte before the call is tried again. 0 means 20 s.
	StallTimeout time.Duration `json:",omitempty"`
}

// S3FromEnv reads the usual AWS_* variables, except AWS_CA_BUNDLE. That names a file, which callers must read themselves.
func S3FromEnv() S3Options {
	env := func(name string) string { return strings.TrimSpace(os.Getenv(name)) }
	return S3Options{
		Endpoint:        cmp.Or(env("AWS_ENDPOINT_URL_S3"), env("AWS_ENDPOINT_URL")),
		Region:          cmp.Or(env("AWS_REGION"), env("AWS_DEFAULT_REGION")),
		AccessKeyID:     env("AWS_ACCESS_KEY_ID"),
		SecretAccessKey: env("AWS_SECRET_ACCESS_KEY"),
		SessionToken:    env("AWS_SESSION_TOKEN"),
	}
}

type s3Store struct {
	client   *minio.Core
	bucket   string
	prefix   string // empty, or with a slash at its end
	stall    time.Duration
	answered atomic.Bool
}

func openS3(address string, o S3Options) (*s3Store, error) {
	bucket, prefix, _ := strings.Cut(strings.TrimPrefix(address, "s3://"), "/")
	if strings.ContainsAny(bucket, ":@") || s3utils.CheckValidBucketName(bucket) != nil {
		return nil, errors.New("the address names no valid bucket; write s3://BUCKET/PREFIX, and give the endpoint and the credentials separately")
	}
	prefix = strings.Trim(prefix, "/")
	if prefix != "" {
		if checkName(prefix) != nil {
			return nil, fmt.Errorf("the prefix %.80q is not valid; use letters, digits, - _ and dots, with single slashes between its parts", prefix)
		}
		prefix += "/"
	}
	if o.AccessKeyID == "" || o.SecretAccessKey == "" {
		return nil, fmt.Errorf("the bucket %s needs credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to an access key. "+
			"Profiles are not read, nor is an instance role, with which the machine's tasks could delete the backups", bucket)
	}
	endpoint, lookup, err := parseEndpoint(cmp.Or(o.Endpoint, "s3.amazonaws.com"), bucket)
	if err != nil {
		return nil, err
	}
	s := &s3Store{bucket: bucket, prefix: prefix, stall: cmp.Or(o.StallTimeout, defaultStallTimeout)}
	transport, err := newTransport(o.CACert, s.stall)
	if err != nil {
		return nil, err
	}
	if endpoint.Path != "" {
		transport = belowPath{next: transport, base: endpoint, options: o}
	}
	s.client, err = minio.NewCore(endpoint.Host, &minio.Options{
		Creds:        credentials.NewStaticV4(o.AccessKeyID, o.SecretAccessKey, o.SessionToken),
		Secure:       endpoint.Scheme == "https",
		Region:       o.Region,
		Transport:    transport,
		BucketLookup: lookup,
		MaxRetries:   1, // call retries instead, which also covers reading the response
	})
	if err != nil {
		return nil, fmt.Errorf("the endpoint %s: %w", endpoint.Host, err)
	}
	return s, nil
}

func newTransport(caCert string, stall time.Duration) (http.RoundTripper, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if caCert != "" {
		pool, err := x509.SystemCertPool()
		if err != nil {
			pool = x509.NewCertPool()
		}
		if !pool.AppendCertsFromPEM([]byte(caCert)) {
			return nil, errors.New("the CA certificate of the bucket is not in PEM form")
		}
		config.RootCAs = pool
	}
	dialer := &net.Dialer{Timeout: stall}
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dialer.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return &watchedConn{Conn: conn, stall: stall}, nil
		},
		TLSClientConfig:     config,
		MaxIdleConnsPerHost: idleConnections,
		IdleConnTimeout:     stall / 2,
		DisableCompression:  true,
	}, nil
}

// watchedConn is a connection that fails once no byte has moved in either direction for a while. A transfer that is merely slow
// does not time out.
type watchedConn struct {
	net.Conn
	stall   time.Duration
	stalled atomic.Bool
}

func (c *watchedConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.stall)) // if this fails, so does the Read
	return c.outcome(c.Conn.Read(p))
}

func (c *watchedConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.stall)) // if this fails, so does the Write
	return c.outcome(c.Conn.Write(p))
}

// outcome reports every error after a stall as a timeout. net/http closes the connection when one direction fails, and might
// otherwise report the resulting error of the other direction.
func (c *watchedConn) outcome(n int, err error) (int, error) {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.stalled.Store(true)
	}
	if err != nil && c.stalled.Load() {
		return n, os.ErrDeadlineExceeded
	}
	return n, err
}

// call retries a request after transient errors, and adds the likely cause to the final error.
func (s *s3Store) call(ctx context.Context, what string, request func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, s3CallTimeout)
	defer cancel()
	attempts, began := 0, time.Now()
	policy := retry.Policy{First: s.stall / 40, Max: s.stall / 2, Patience: patientStalls * s.stall, If: func(err error) bool {
		absent := !s.answered.Load() && (attempts >= firstAttempts || time.Since(began) > 2*s.stall)
		return !absent && mayPass(err)
	}}
	err := policy.Do(limited, func() error {
		attempts++
		err := request(limited)
		if err == nil || minio.ToErrorResponse(err).StatusCode != 0 {
			s.answered.Store(true)
		}
		return err
	})
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil && minio.ToErrorResponse(err).StatusCode != 0:
		return fmt.Errorf("%w: bucket %s: %v", context.Cause(ctx), s.bucket, s.explain(err))
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return fmt.Errorf("bucket %s at %s: %s: %w", s.bucket, s.client.EndpointURL().Host, what, s.explain(err))
}

func (s *s3Store) Put(ctx context.Context, name string, data []byte) error {
	if err := checkName(name); err != nil {
		return err
	}
	// Buckets with object lock require MD5. With both checksums given, the body is sent without extra encoding, which every service accepts.
	weak, strong := md5.Sum(data), sha256.Sum256(data)
	options := minio.PutObjectOptions{DisableContentSha256: true}
	return s.call(ctx, "writing "+s.prefix+name, func(ctx context.Context) error {
		body := &loan{reader: bytes.NewReader(data)}
		defer body.end()
		_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, body, int64(len(data)),
			base64.StdEncoding.EncodeToString(weak[:]), hex.EncodeToString(strong[:]), options)
		return err
	})
}

func (s *s3Store) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if err := checkName(name); err != nil || length == 0 {
		return nil, err
	}
	var options minio.GetObjectOptions
	switch {
	case length > 0:
		options.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	case offset > 0:
		options.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	var data []byte
	err := s.call(ctx, "reading "+s.prefix+name, func(ctx context.Context) error {
		body, info, _, err := s.client.GetObject(ctx, s.bucket, s.prefix+name, options)
		if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
			return nil // the object ends before the offset
		}
		if err != nil {
			return err
		}
		defer body.Close()
		// Leave room for the final read that returns EOF, so that the buffer never has to grow.
		buffer := bytes.NewBuffer(newBuffer(min(max(info.Size, 0), maxObjectBytes) + bytes.MinRead))
		_, err = buffer.ReadFrom(io.LimitReader(body, maxObjectBytes+1))
		data = buffer.Bytes()
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(data) > maxObjectBytes {
		return nil, tooLarge(s.prefix + name)
	}
	return data, nil
}

func (s *s3Store) List(ctx context.Context, prefix string) ([]Object, error) {
	objects, err := s.list(ctx, prefix, maxListed+1)
	if len(objects) > maxListed {
		return nil, errTooMany
	}
	return objects, err
}

func (s *s3Store) list(ctx context.Context, prefix string, limit int) ([]Object, error) {
	if err := checkPrefix(prefix); err != nil {
		return nil, err
	}
	var objects []Object
	err := s.call(ctx, "listing /"+s.prefix+prefix, func(ctx context.Context) error {
		objects = nil
		for o := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true}) {
			if o.Err != nil {
				return o.Err
			}
			if !strings.HasSuffix(o.Key, "/") { // skip the folder placeholders that providers' web consoles create
				objects = append(objects, Object{Name: strings.TrimPrefix(o.Key, s.prefix), Size: o.Size})
			}
			if len(objects) == limit {
				break
			}
		}
		return ctx.Err() // the iterator stops silently on cancellation, leaving the list incomplete
	})
	return objects, err
}

// sample returns some objects of a store, without listing all of a large bucket.
func sample(ctx context.Context, s Store) ([]Object, error) {
	if bucket, ok := s.(*s3Store); ok {
		return bucket.list(ctx, "", 1)
	}
	return s.List(ctx, "")
}

func (s *s3Store) Delete(ctx context.Context, name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	return s.call(ctx, "deleting "+s.prefix+name, func(ctx context.Context) error {
		err := s.client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{})
		if minio.ToErrorResponse(err).Code == "NoSuchKey" {
			return nil
		}
		return err
	})
}

// loan is a request body that stops reading the caller's buffer once the call returns. That is needed because net/http may keep
// reading a body after an early response.
type loan struct {
	mu     sync.Mutex
	reader io.Reader
}

func (l *loan) Read(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reader == nil {
		return 0, io.ErrClosedPipe
	}
	return l.reader.Read(p)
}

func (l *loan) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reader = nil
}
