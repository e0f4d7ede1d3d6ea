package probe

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

const (
	userAgent      = "Steppe Release Check"
	answerTime     = 5 * time.Second
	maxRedirects   = 3
	maxHeaderBytes = 64 << 10
)

var errUnreachable = errors.New("could not be reached")

// Page is a path of one instance, which is asked for it as the ingress would ask.
type Page struct {
	AllocID, Task, Port string
	// Path is percent-encoded, and is the one that the instance sees.
	Host, Path string
	Route      *model.Route
	// AsScript asks for any type, and not first for HTML as a browser does.
	AsScript bool
}

func (p Page) key() string {
	return strings.Join([]string{p.AllocID, p.Task, p.Port, p.Host, p.Path}, " ")
}

// answer has no status if nothing can be told from it, and no problem if it is good. It has no text of the instance, because
// everybody in the namespace can read a release.
type answer struct {
	status  int
	problem string
}

func (a answer) isError() bool { return a.status >= http.StatusInternalServerError }

func (a answer) isStarting() bool {
	return a.status >= http.StatusBadGateway && a.status <= http.StatusGatewayTimeout
}

// Ask requests a page once, and waits for its status. That is 0 if the instance could not be asked.
func (p *Prober) Ask(ctx context.Context, page Page) int { return p.get(ctx, page).status }

func (p *Prober) get(ctx context.Context, page Page) answer {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	request, err := page.request(ctx)
	if err != nil {
		return answer{problem: "has an address that cannot be asked for"}
	}
	client := &http.Client{Transport: p.transport(ctx, page), CheckRedirect: stayOnSite}
	defer client.CloseIdleConnections()
	response, err := client.Do(request)
	switch {
	case errors.Is(err, errUnreachable):
		return answer{problem: errUnreachable.Error()}
	case err != nil && ctx.Err() != nil:
		return answer{problem: fmt.Sprint("did not answer within ", answerTime)}
	case err != nil:
		return answer{http.StatusBadGateway, "gives no valid answer"}
	}
	defer response.Body.Close()
	got := answer{status: response.StatusCode}
	if got.isError() {
		got.problem = fmt.Sprint("answers with status ", got.status)
	}
	return got
}

func (p Page) request(ctx context.Context) (*http.Request, error) {
	scheme := "http"
	if p.Route.Protocol == model.RouteHTTPS {
		scheme = "https"
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+p.Host+"/"+strings.TrimPrefix(p.Path, "/"), nil)
	if err != nil {
		return nil, err
	}
	request.Header = http.Header{
		"User-Agent": {userAgent}, "Accept": {"text/html, */*"},
		// A documentation address, because applications trust the loopback one. Over HTTP, many would only redirect.
		"X-Forwarded-For": {"192.0.2.1"}, "X-Real-Ip": {"192.0.2.1"}, "X-Forwarded-Proto": {"https"}, "X-Forwarded-Host": {p.Host},
	}
	if p.AsScript {
		request.Header.Set("Accept", "*/*")
	}
	for _, headers := range []map[string]string{p.Route.MatchHeaders, p.Route.RequestHeaders} {
		for name, value := range headers {
			request.Header.Del(name)
			if value != "" {
				request.Header.Set(name, value)
			}
		}
	}
	request.Host = cmp.Or(request.Header.Get("Host"), request.Host)
	return request, nil
}

// transport connects to the page's instance, whatever a request names.
func (p *Prober) transport(ctx context.Context, page Page) *http.Transport {
	t := &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			conn, err := p.cfg.Dial(ctx, &msg.ForwardStart{AllocID: page.AllocID, Task: page.Task, Port: page.Port})
			if err != nil {
				return nil, errUnreachable
			}
			context.AfterFunc(ctx, func() { _ = conn.Close() }) // also in the middle of a handshake
			return conn, nil
		},
		TLSClientConfig:   &tls.Config{ServerName: page.Route.TLSServerName, InsecureSkipVerify: true}, // its node vouches for the instance
		DisableKeepAlives: true, MaxResponseHeaderBytes: maxHeaderBytes,
	}
	if page.Route.Protocol == model.RouteH2C {
		t.Protocols = new(http.Protocols)
		t.Protocols.SetUnencryptedHTTP2(true)
	}
	return t
}

// stayOnSite follows a redirect such as that from / to /login.
func stayOnSite(next *http.Request, via []*http.Request) error {
	if next.URL.Host != via[0].URL.Host || len(via) > maxRedirects {
		return http.ErrUseLastResponse
	}
	next.URL.Scheme = via[0].URL.Scheme
	return nil
}
