package backup

import (
	"cmp"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// fakeS3 returns a service with the bucket "bucket".
func fakeS3(t *testing.T) http.Handler {
	backend := s3mem.New()
	check(t, backend.CreateBucket("bucket"))
	return gofakes3.New(backend).Server()
}

func openBucket(t *testing.T, address string, service http.Handler) Store {
	return openStalling(t, address, service, 0)
}

func openStalling(t *testing.T, address string, service http.Handler, stall time.Duration) Store {
	server := httptest.NewServer(service)
	t.Cleanup(server.Close)
	return must(Open(address, S3Options{Endpoint: server.URL, Region: "here", AccessKeyID: "id", SecretAccessKey: "hush", StallTimeout: stall}))
}

func refusal(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
	}
}

func TestRefusalsNameTheirCause(t *testing.T) {
	for want, service := range map[string]http.Handler{
		"secret access key is wrong":   refusal(403, "SignatureDoesNotMatch"),
		"does not know the access key": refusal(403, "InvalidAccessKeyId"),
		"clock":                        refusal(403, "RequestTimeTooSkewed"),
		"access is denied":             refusal(403, "AccessDenied"),
		"is full":                      refusal(507, "XMinioStorageFull"),
		"no such bucket":               fakeS3(t),
	} {
		s := openBucket(t, "s3://elsewhere/p", service)
		_, getErr := s.Get(t.Context(), "a", 0, -1)
		_, listErr := s.List(t.Context(), "")
		for _, err := range []error{s.Put(t.Context(), "a", []byte("x")), getErr, listErr} {
			wantError(t, err, "bucket elsewhere", want)
			if errors.Is(err, fs.ErrNotExist) || strings.Contains(err.Error(), "hush") {
				t.Errorf("got %v", err)
			}
		}
	}
}

func TestAStalledBucketEndsTheCall(t *testing.T) {
	for name, begin := range map[string]func(http.ResponseWriter){
		"before the answer": func(http.ResponseWriter) {},
		"within the answer": func(w http.ResponseWriter) {
			w.Header().Set("Content-Length", "1000")
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			_, _ = w.Write([]byte("<ListBucketResult>"))
			w.(http.Flusher).Flush()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := openStalling(t, "s3://bucket", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet {
					begin(w)
				}
				<-t.Context().Done()
			}), 40*time.Millisecond)
			_, getErr := s.Get(t.Context(), "a", 0, -1)
			_, listErr := s.List(t.Context(), "")
			for _, err := range []error{getErr, listErr, s.Put(t.Context(), "a", make([]byte, packBytes)), s.Delete(t.Context(), "a")} {
				wantError(t, err, "bucket bucket", "it stalls")
			}
		})
	}
}

func TestAPassingFailureIsTriedAgain(t *testing.T) {
	var calls atomic.Int32
	service := fakeS3(t)
	s := openBucket(t, "s3://bucket", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if calls.Add(1) == 1 {
			refusal(503, "SlowDown")(w, r)
			return
		}
		service.ServeHTTP(w, r)
	}))
	check(t, s.Put(t.Context(), "a", []byte("whole")))
	if got := must(s.Get(t.Context(), "a", 0, -1)); string(got) != "whole" {
		t.Errorf("got %q", got)
	}
}

func TestAPrivateCA(t *testing.T) {
	server := httptest.NewUnstartedServer(fakeS3(t))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	options := S3Options{Endpoint: server.Listener.Addr().String(), Region: "here", AccessKeyID: "id", SecretAccessKey: "hush"}
	wantError(t, must(Open("s3://bucket", options)).Put(t.Context(), "a", []byte("x")), "not trusted", "-s3-ca-cert")
	options.CACert = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	check(t, must(Open("s3://bucket", options)).Put(t.Context(), "a", []byte("x")))
}

func TestAddressesThatAreRefused(t *testing.T) {
	for _, c := range []struct{ address, endpoint, secret, want string }{
		{"backups", "", "hush", "absolute path"},
		{"s3://id:hush@bucket/p", "", "hush", "no valid bucket"},
		{"s3://bucket/../p", "", "hush", "prefix"},
		{"s3://bucket", "", "", "needs credentials"},
		{"s3://bucket", "https://id:hush@s3.invalid", "hush", "endpoint"},
		{"s3://bucket", "https://s3.invalid/bucket", "hush", "endpoint"},
	} {
		_, err := Open(c.address, S3Options{Endpoint: cmp.Or(c.endpoint, "s3.invalid"), AccessKeyID: "id", SecretAccessKey: c.secret})
		wantError(t, err, c.want)
		if strings.Contains(err.Error(), "hush") {
			t.Errorf("the secret is in %v", err)
		}
	}
}
