package kubeconfig

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// probeTimeout bounds the request that tries an address.
const probeTimeout = 10 * time.Second

var errNoAPI = errors.New("the agent does not offer the Kubernetes API: upgrade it")

// reach finds out how kubectl gets to the agent that the command line talks to.
func reach(ctx context.Context, o *base.IO) (*cluster, *user, error) {
	cfg := o.Client.Config()
	if strings.HasPrefix(cfg.Address, "unix:") {
		return nil, nil, model.Errorf(model.CodeInvalid, "kubectl cannot use a Unix socket: name the agent's HTTP address with -address")
	}
	may, err := o.Client.WithRegion("").ACL().Permissions(ctx, "", nil)
	switch {
	case model.CodeOf(err) == model.CodeNotFound:
		return nil, nil, errNoAPI
	case err != nil:
		return nil, nil, err
	case may.Anonymous && !may.Management && len(may.Namespaces)+len(may.Node) == 0:
		return nil, nil, model.Errorf(model.CodeDenied,
			"the cluster needs a token, and you have none: run steppe login, set STEPPE_TOKEN, or use sudo on the cluster's first machine")
	}
	address := strings.TrimSuffix(cfg.Address, "/")
	rest, plain := strings.CutPrefix(address, "http://")
	if plain { // an agent with a cluster certificate serves HTTP and HTTPS on one port
		cfg.Address = "https://" + rest
		cfg.TLS = o.WithSaved(cfg).TLS
	}
	to, err := secureCluster(ctx, strings.TrimSuffix(cfg.Address, "/"), cfg)
	switch {
	case err == nil:
		as, err := secureUser(cfg)
		return to, as, err
	case !plain || errors.Is(err, errNoAPI):
		return nil, nil, err
	case may.Enabled && cfg.Token != "":
		return nil, nil, explainPlain(address, err)
	}
	if _, err := probe(ctx, address, nil, cfg.Dial); err != nil {
		return nil, nil, err
	}
	return &cluster{Server: address}, &user{}, nil
}

// advertise replaces a loopback address with the one that the agent advertises, if the same certificate works there.
func advertise(ctx context.Context, o *base.IO, to *cluster) {
	u, err := url.Parse(to.Server)
	if err != nil || to.Authority == "" || !net.ParseIP(u.Hostname()).IsLoopback() {
		return
	}
	var self struct{ Member api.Member }
	if _, err := o.Client.WithRegion("").Get(ctx, "/v1/agent/self", nil, &self); err == nil && isLocal(self.Member.Addr) {
		if to.move(ctx, *u, self.Member.Addr, to.ServerName) == nil {
			return
		}
	}
	o.Say("The address %s works only on this machine. To use the configuration elsewhere, give -address.", to.Server)
}

// move changes the host of the cluster's URL, if an agent of the same authority answers there.
func (to *cluster) move(ctx context.Context, u url.URL, host, serverName string) error {
	u.Host = net.JoinHostPort(host, cmp.Or(u.Port(), "443"))
	roots := x509.NewCertPool()
	authority, _ := base64.StdEncoding.DecodeString(to.Authority) // cannot fail: secureCluster encoded it
	roots.AppendCertsFromPEM(authority)
	_, err := probe(ctx, u.String(), &tls.Config{RootCAs: roots, ServerName: serverName}, nil)
	if err == nil {
		to.Server, to.ServerName = u.String(), serverName
	}
	return err
}

// outlive gives the cluster a host that follows the live servers, as kubectl takes only one. It reports whether it did.
func outlive(ctx context.Context, o *base.IO, to *cluster) bool {
	u, err := url.Parse(to.Server)
	if err != nil || to.Authority == "" {
		return false
	}
	known, err := o.Client.Cluster().Addresses(ctx)
	if err != nil {
		return false
	}
	for _, host := range known.Stable {
		if err = to.move(ctx, *u, host, known.ServerName); err == nil {
			return true
		}
		o.Say("Note: %s would outlive a server, but no server answers there: %v", base.Clean(host), err)
	}
	if len(known.Stable) == 0 && len(known.Servers) > 1 {
		o.Say("Note: kubectl takes one address. For one that outlives its machine, first run steppe dns connect, or steppe ingress set -floating-address.")
	}
	return false
}

// isLocal reports whether an address belongs to this machine. The agent's address may not, even though it is reached on
// loopback, if that is an SSH tunnel.
func isLocal(address string) bool {
	own, _ := net.InterfaceAddrs() // on an error, no address counts as local
	return slices.ContainsFunc(own, func(a net.Addr) bool { return strings.HasPrefix(a.String(), address+"/") })
}

// explainPlain explains why HTTPS, which is needed to send a token, is not available.
func explainPlain(address string, cause error) error {
	const needs = "kubectl sends a token only over https, "
	switch {
	case errors.As(cause, new(x509.UnknownAuthorityError)):
		return errors.New(needs + "and the agent's certificate is of an unknown authority: name cluster-ca.pem of an agent's data directory with -ca-cert")
	case errors.Is(cause, http.ErrSchemeMismatch):
		return fmt.Errorf(needs+"and the agent at %s has no certificate: run steppe operator secure, or give the agent a tls block", address)
	}
	return fmt.Errorf(needs+"which fails: %w", cause)
}

// dialer is the Dial of an api.Config.
type dialer = func(ctx context.Context, network, address string) (net.Conn, error)

// probe asks an address for the Kubernetes API, without a token. dial may be nil. The result is nil for plain HTTP.
func probe(ctx context.Context, address string, conf *tls.Config, dial dialer) (*tls.ConnectionState, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address+"/version", nil)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{TLSClientConfig: conf, DialContext: dial, DisableKeepAlives: true}
	if dial == nil {
		transport.Proxy = http.ProxyFromEnvironment
	}
	client := &http.Client{
		Timeout:       probeTimeout,
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound {
		return nil, errNoAPI
	}
	return resp.TLS, nil
}

// secureCluster returns the kubeconfig cluster entry for an https address, with its CA certificate.
func secureCluster(ctx context.Context, address string, cfg api.Config) (*cluster, error) {
	t := cfg.TLS
	conf, err := t.Load()
	if err != nil {
		return nil, err
	}
	state, err := probe(ctx, address, conf, cfg.Dial)
	if err != nil {
		return nil, err
	}
	to := &cluster{Server: address, ServerName: t.ServerName, SkipVerify: t.SkipVerify}
	if t.SkipVerify {
		return to, nil
	}
	chain := state.VerifiedChains[0]
	root := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chain[len(chain)-1].Raw})
	switch {
	case t.CACert != "": // include the whole file: it may already contain the next CA
		all, err := os.ReadFile(t.CACert)
		if err != nil {
			return nil, err
		}
		to.Authority = base64.StdEncoding.EncodeToString(certificates(all))
	case t.CAPath != "" || strings.Contains(string(certificates([]byte(t.MoreCAs))), string(root)):
		for saved := range strings.SplitSeq(t.MoreCAs, "\n\n") { // likewise the saved file
			if all := certificates([]byte(saved)); strings.Contains(string(all), string(root)) {
				root = all
			}
		}
		to.Authority = base64.StdEncoding.EncodeToString(root)
	}
	return to, nil // without a CA in the kubeconfig, kubectl trusts the system's CAs
}

// certificates returns the certificates of a PEM file, and nothing else of it, such as a key.
func certificates(file []byte) (out []byte) {
	for block, rest := pem.Decode(file); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			out = append(out, pem.EncodeToMemory(block)...)
		}
	}
	return out
}

// secureUser returns the credentials for an https address.
func secureUser(cfg api.Config) (*user, error) {
	if cfg.Token == "" && cfg.TLS.ClientCert == "" {
		return &user{Username: "anonymous", Password: "none"}, nil // agents ignore these credentials, but kubectl would prompt without any
	}
	as := &user{Token: cfg.Token}
	if cfg.TLS.ClientCert == "" {
		return as, nil
	}
	cert, certErr := os.ReadFile(cfg.TLS.ClientCert)
	key, keyErr := os.ReadFile(cfg.TLS.ClientKey)
	as.Cert = base64.StdEncoding.EncodeToString(cert)
	as.Key = base64.StdEncoding.EncodeToString(key)
	return as, errors.Join(certErr, keyErr)
}
