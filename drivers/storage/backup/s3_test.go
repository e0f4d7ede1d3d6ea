package backup

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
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
	"github.com/minio/minio-go/v7"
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
	s := openStalling(t, "s3://bucket", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if calls.Add(1) <= firstAttempts+1 {
			refusal(503, "SlowDown")(w, r)
			return
		}
		service.ServeHTTP(w, r)
	}), time.Second)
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

func TestAnEndpointBelowAPath(t *testing.T) {
	service := http.StripPrefix("/storage/v1/s3", fakeS3(t))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got, want := r.Header.Get("Authorization"), signatureOf(r, "here", "hush"); !strings.HasSuffix(got, want) {
			t.Errorf("%s %s is signed with %s, want %s", r.Method, r.URL, got, want)
		}
		service.ServeHTTP(w, r)
	}))
	defer server.Close()
	s := must(Open("s3://bucket/p", S3Options{Endpoint: server.URL + "/storage/v1/s3/", Region: "here", AccessKeyID: "id", SecretAccessKey: "hush"}))
	check(t, s.Put(t.Context(), "a", []byte("whole")))
	if got, all := must(s.Get(t.Context(), "a", 1, 4)), must(s.List(t.Context(), "")); string(got) != "hole" || len(all) != 1 {
		t.Errorf("read %q and listed %v, want hole and one object", got, all)
	}
}

// signatureOf computes a request's signature of version 4, as a service does.
func signatureOf(r *http.Request, region, secret string) string {
	_, names, _ := strings.Cut(r.Header.Get("Authorization"), "SignedHeaders=")
	names, _, _ = strings.Cut(names, ",")
	lines := []string{r.Method, r.URL.EscapedPath(), r.URL.Query().Encode()}
	for name := range strings.SplitSeq(names, ";") {
		lines = append(lines, name+":"+cmp.Or(r.Header.Get(name), r.Host))
	}
	lines = append(lines, "", names, r.Header.Get("X-Amz-Content-Sha256"))
	date := r.Header.Get("X-Amz-Date")
	scope := []string{date[:8], region, "s3", "aws4_request"}
	text := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", date, strings.Join(scope, "/"), sha256.Sum256([]byte(strings.Join(lines, "\n"))))
	key := []byte("AWS4" + secret)
	for _, part := range append(scope, text) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	return fmt.Sprintf("%x", key)
}

func TestTheVirtualHostedStyle(t *testing.T) {
	for endpoint, want := range map[string]string{
		"https://{bucket}.s3.invalid": "bucket.s3.invalid/a",
		"{bucket}.s3.invalid:9000":    "bucket.s3.invalid:9000/a",
		"https://bucket.invalid":      "bucket.invalid/bucket/a",
	} {
		s := must(openS3("s3://bucket", S3Options{Endpoint: endpoint, Region: "here", AccessKeyID: "id", SecretAccessKey: "hush"}))
		u := must(s.client.PresignedGetObject(t.Context(), "bucket", "a", time.Minute, nil)) // it sends nothing
		if got := u.Host + u.Path; got != want {
			t.Errorf("%s leads to %s, want %s", endpoint, got, want)
		}
	}
}

func TestAVersionedBucketNeedsARule(t *testing.T) {
	const rule = `<Rule><Status>Enabled</Status><Filter><Prefix>%s</Prefix></Filter>
		<NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays></NoncurrentVersionExpiration></Rule>`
	for _, c := range []struct {
		status, rules string
		warns         bool
	}{
		{"", "", false},
		{minio.Enabled, "", true},
		{minio.Enabled, fmt.Sprintf(rule, "other/"), true},
		{minio.Enabled, fmt.Sprintf(rule, "p"), false},
	} {
		site := &Site{store: openBucket(t, "s3://bucket/p", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Has("versioning") {
				fmt.Fprintf(w, "<VersioningConfiguration><Status>%s</Status></VersioningConfiguration>", c.status)
			} else {
				fmt.Fprintf(w, "<LifecycleConfiguration>%s</LifecycleConfiguration>", c.rules)
			}
		}))}
		if got := site.VersionsWarning(t.Context()); (got != "") != c.warns {
			t.Errorf("%+v: the warning is %q", c, got)
		}
	}
}
