package check

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

const (
	userAgent    = "Steppe Health Check"
	maxRedirects = 10
	// maxRead limits how much of a response's header and body is read.
	maxRead = 64 << 10
	// minSecret is the minimum length at which a single word of a header's value is redacted.
	minSecret = 8
)

// Probe checks an instance once. It returns no later than ctx ends.
type Probe func(ctx context.Context) Result

// Dial connects to the instance.
type Dial func(ctx context.Context) (net.Conn, error)

func failure(err error) Result { return Result{Status: model.CheckCritical, Output: err.Error()} }

// Broken returns the probe of a check that cannot be run.
func Broken(why error) Probe { return func(context.Context) Result { return failure(why) } }

// Network makes the probe of an http, tcp or grpc check. address names the instance in requests.
func Network(c *model.ServiceCheck, address string, dial Dial) Probe {
	switch c.Type {
	case "http":
		return func(ctx context.Context) Result { return probeHTTP(ctx, c, address, dial) }
	case "grpc":
		return func(ctx context.Context) Result { return probeGRPC(ctx, c, address, dial) }
	}
	return func(ctx context.Context) Result {
		conn, err := dial(ctx)
		if err != nil {
			return failure(err)
		}
		defer conn.Close()
		return Result{Status: model.CheckPassing, Output: "connected to " + address}
	}
}

// Script makes the probe of a script check: exit code 0 passes, 1 warns, and any other fails.
func Script(run func(context.Context) (*plugins.ExecResult, error)) Probe {
	return func(ctx context.Context) Result {
		out, err := run(ctx)
		if errors.Is(err, plugins.ErrUnavailable) || errors.Is(err, plugins.ErrTaskNotFound) {
			// A failure of the driver, such as a restart, says nothing about the task's health.
			return Result{Status: model.CheckPending, Output: "the script could not be run: " + err.Error()}
		}
		if err != nil {
			return failure(err)
		}
		r := Result{Status: model.CheckCritical}
		switch exit := out.Exit; {
		case exit.Signal != 0 || exit.Err != "":
		case exit.ExitCode == 0:
			r.Status = model.CheckPassing
		case exit.ExitCode == 1:
			r.Status = model.CheckWarning
		}
		r.Output = join(cmp.Or(out.Exit.Err, fmt.Sprint("exit code ", out.Exit.ExitCode)), string(out.Stdout)+string(out.Stderr))
		return r
	}
}

func join(head, text string) string {
	if text = strings.TrimSpace(text); text == "" {
		return head
	}
	return head + ": " + text
}

func tlsConfig(c *model.ServiceCheck) *tls.Config {
	return &tls.Config{ServerName: c.TLSServerName, InsecureSkipVerify: c.TLSSkipVerify}
}

func probeHTTP(ctx context.Context, c *model.ServiceCheck, address string, dial Dial) Result {
	method, path := strings.ToUpper(cmp.Or(c.Method, http.MethodGet)), "/"+strings.TrimPrefix(c.Path, "/")
	shown, _, _ := strings.Cut(method+" "+path, "?") // a query may hold a token
	fail := func(err error) Result {
		if withURL := new(url.Error); errors.As(err, &withURL) {
			err = withURL.Err
		}
		return Result{Status: model.CheckCritical, Output: join(shown, redact(err.Error(), c.Header))}
	}
	req, err := http.NewRequestWithContext(ctx, method, cmp.Or(c.Protocol, "http")+"://"+address+path, strings.NewReader(c.Body))
	if err != nil {
		return fail(err)
	}
	for name, values := range c.Header {
		for _, v := range values {
			req.Header.Add(name, v)
		}
	}
	req.Host = cmp.Or(req.Header.Get("Host"), req.Host)
	req.Header.Set("User-Agent", cmp.Or(req.UserAgent(), userAgent))
	req.Header.Set("Accept", cmp.Or(strings.Join(req.Header.Values("Accept"), ", "), "*/*"))
	transport := &http.Transport{ // deliberately without a proxy
		DialContext:     func(context.Context, string, string) (net.Conn, error) { return dial(ctx) },
		TLSClientConfig: tlsConfig(c), TLSHandshakeTimeout: c.Timeout, DisableKeepAlives: true, MaxResponseHeaderBytes: maxRead,
	}
	defer transport.CloseIdleConnections()
	resp, err := (&http.Client{Transport: transport, CheckRedirect: stayOnInstance}).Do(req)
	if err != nil {
		return fail(err)
	}
	defer resp.Body.Close()
	r := Result{Status: model.CheckCritical, Code: resp.StatusCode}
	r.Output = join(shown, fmt.Sprint(r.Code, " ", http.StatusText(r.Code)))
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxRead)) // the status code decides the result, even if reading the body fails
	switch {
	case r.Code >= http.StatusOK && r.Code < http.StatusBadRequest:
		r.Status = model.CheckPassing
		return r
	case r.Code == http.StatusTooManyRequests:
		r.Status = model.CheckWarning
	}
	r.Output = join(r.Output, redact(string(body), c.Header))
	return r
}

// stayOnInstance follows only the redirects that stay on the checked instance, because another site says nothing
// about its health.
func stayOnInstance(next *http.Request, via []*http.Request) error {
	first := via[0]
	if next.URL.Scheme != first.URL.Scheme || next.URL.Host != first.URL.Host && next.URL.Host != first.Host {
		return http.ErrUseLastResponse
	}
	if len(via) > maxRedirects {
		return fmt.Errorf("more than %d redirects", maxRedirects)
	}
	return nil
}

// redact hides the values of request headers, because error pages repeat them.
func redact(text string, header map[string][]string) string {
	var secrets, pairs []string
	for _, values := range header {
		for _, v := range values {
			parts := strings.FieldsFunc(v, func(c rune) bool { return strings.ContainsRune(" =;,", c) })
			secrets = append(secrets, slices.DeleteFunc(parts, func(p string) bool { return len(p) < minSecret })...)
			if v != "" {
				secrets = append(secrets, v)
			}
		}
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	for _, s := range secrets {
		pairs = append(pairs, s, "[hidden]")
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

func probeGRPC(ctx context.Context, c *model.ServiceCheck, address string, dial Dial) Result {
	security := insecure.NewCredentials()
	if c.GRPCUseTLS {
		security = credentials.NewTLS(tlsConfig(c))
	}
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(security), grpc.WithNoProxy(), grpc.WithUserAgent(userAgent),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx) }))
	if err != nil {
		return failure(err)
	}
	defer conn.Close()
	resp, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: c.GRPCService})
	if err != nil {
		return failure(fmt.Errorf("gRPC %s: %s", status.Code(err), status.Convert(err).Message()))
	}
	r := Result{Status: model.CheckCritical, Output: "gRPC " + resp.Status.String()}
	if resp.Status == grpc_health_v1.HealthCheckResponse_SERVING {
		r.Status = model.CheckPassing
	}
	return r
}
