// Package webhook calls the programs that extend the Kubernetes API: admission webhooks, conversion webhooks and aggregated APIs.
// It knows their configuration and protocols, and nothing of the cluster's state.
package webhook

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	registrationv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/model/kube"
)

// MaxAnswerBytes limits the answer of a webhook.
const MaxAnswerBytes = 2 * kube.MaxObjectBytes

const (
	httpsPort     = 443
	maxTransports = 64
	idleTimeout   = 30 * time.Second
)

// Client says where a webhook is, and who has signed its certificate.
type Client = registrationv1.WebhookClientConfig

// ReadClient converts the tree of a clientConfig. CheckClient reports what is missing from a malformed one.
func ReadClient(tree jsontree.Map) (c Client) {
	if json.Unmarshal(jsontree.Encode(tree), &c) != nil {
		return Client{}
	}
	return c
}

// CheckClient validates the address of a webhook, and the versions of the protocol that it speaks.
func CheckClient(path *field.Path, c Client, versions []string) (errs field.ErrorList) {
	if reviewVersion(versions) == "" {
		errs = append(errs, field.Required(path, "its review versions must include v1 or v1beta1"))
	}
	path = path.Child("clientConfig")
	switch {
	case (c.URL == nil) == (c.Service == nil):
		errs = append(errs, field.Required(path, "write either url or service, and any caBundle in Base64"))
	case c.URL != nil:
		if u, err := url.Parse(*c.URL); err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery+u.Fragment != "" {
			errs = append(errs, field.Invalid(path.Child("url"), field.OmitValueType{}, "must have the form https://host/path"))
		}
	case c.Service.Namespace == "" || c.Service.Name == "":
		errs = append(errs, field.Required(path.Child("service"), "it needs a namespace and a name"))
	}
	return errs
}

// reviewVersion chooses a version of the protocol. Both have the same fields.
func reviewVersion(versions []string) string {
	for _, v := range versions {
		if v == "v1" || v == "v1beta1" {
			return v
		}
	}
	return ""
}

// Peer describes the TLS of a connection.
type Peer struct {
	// Name is the name in the peer's certificate. It is empty for a host outside the cluster.
	Name, Authority string
	Unverified      bool
	// Identity is a client certificate and its key, as PEM.
	Identity string
}

// Caller keeps connections to pods and webhooks.
type Caller struct {
	// Resolve returns the address of a ready pod of a Service, and Dial connects to such an address.
	Resolve func(namespace, service, port string) (address string, err error)
	Dial    func(ctx context.Context, network, address string) (net.Conn, error)

	mu         sync.Mutex
	transports map[Peer]*http.Transport
}

// Transport returns the transport for a peer.
func (c *Caller) Transport(p Peer) (*http.Transport, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.transports[p]; t != nil {
		return t, nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: p.Name, InsecureSkipVerify: p.Unverified}
	if p.Authority != "" {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM([]byte(p.Authority)) // without a certificate, nobody is trusted
	}
	if p.Identity != "" {
		pair, err := tls.X509KeyPair([]byte(p.Identity), []byte(p.Identity))
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{pair}
	}
	t := &http.Transport{TLSClientConfig: config, IdleConnTimeout: idleTimeout, TLSHandshakeTimeout: defaultTimeout, MaxResponseHeaderBytes: 64 << 10}
	if p.Name != "" {
		t.DialContext = c.Dial
	}
	if c.transports == nil || len(c.transports) == maxTransports { // the connections of forgotten ones time out
		c.transports = map[Peer]*http.Transport{}
	}
	c.transports[p] = t
	return t, nil
}

// Locate returns the URL and the peer that a request for a client goes to.
func (c *Caller) Locate(client Client) (*url.URL, Peer, error) {
	peer, s := Peer{Authority: string(client.CABundle)}, client.Service
	if s == nil {
		u, err := url.Parse(optional.Value(client.URL))
		return u, peer, err
	}
	peer.Name = s.Name + "." + s.Namespace + ".svc"
	address, err := c.Resolve(s.Namespace, s.Name, fmt.Sprint(cmp.Or(optional.Value(s.Port), httpsPort)))
	return &url.URL{Scheme: "https", Host: address, Path: optional.Value(s.Path)}, peer, err
}

// post sends a review to a webhook, and decodes the answer.
func (c *Caller) post(ctx context.Context, client Client, timeout time.Duration, review, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	u, peer, err := c.Locate(client)
	if err != nil {
		return err
	}
	u.RawQuery = "timeout=" + timeout.String()
	if err := c.Do(ctx, peer, http.MethodPost, u, http.Header{}, jsontree.Encode(review), answer); err != nil {
		return fmt.Errorf("POST %s: %w", cmp.Or(peer.Name, u.Host)+u.RequestURI(), err)
	}
	return nil
}

// Do makes a request, and decodes an answer of limited size. It follows no redirect.
func (c *Caller) Do(ctx context.Context, peer Peer, method string, u *url.URL, header http.Header, body []byte, answer any) error {
	transport, err := c.Transport(peer)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, method, u.String(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Host, r.Header = peer.Name, header
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Accept", "application/json")
	r.Header["Idempotency-Key"] = nil // lets the transport try again if a kept connection has been closed
	resp, err := transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	switch text, err := io.ReadAll(io.LimitReader(resp.Body, MaxAnswerBytes+1)); {
	case err != nil:
		return err
	case len(text) > MaxAnswerBytes:
		return fmt.Errorf("the answer has more than %d MiB", MaxAnswerBytes>>20)
	case resp.StatusCode/100 != 2:
		return fmt.Errorf("the answer has the status %d", resp.StatusCode)
	default:
		return json.Unmarshal(text, answer)
	}
}

// Convert has a conversion webhook turn an object into another version. The webhook can change only the labels and annotations
// of its metadata.
func (c *Caller) Convert(ctx context.Context, client Client, versions []string, object jsontree.Map, apiVersion string) (jsontree.Map, error) {
	var answer struct {
		Response struct {
			UID              types.UID
			ConvertedObjects [1]json.RawMessage
			Result           struct{ Status, Message string }
		}
	}
	uid, version := uuid.NewUUID(), reviewVersion(versions)
	review := jsontree.Map{
		"apiVersion": "apiextensions.k8s.io/" + version, "kind": "ConversionReview",
		"request": jsontree.Map{"uid": uid, "desiredAPIVersion": apiVersion, "objects": []any{object}},
	}
	if err := c.post(ctx, client, maxTimeoutSeconds*time.Second, review, &answer); err != nil {
		return nil, err
	}
	if answer.Response.UID != uid && version == "v1" {
		return nil, errors.New("its answer has no response with the request's uid")
	}
	if result := answer.Response.Result; result.Status != metav1.StatusSuccess {
		return nil, fmt.Errorf("it answers: %.1000s", result.Message)
	}
	out, _, err := jsontree.ParseMap(answer.Response.ConvertedObjects[0])
	if err != nil || out["apiVersion"] != apiVersion || out["kind"] != object["kind"] {
		return nil, fmt.Errorf("its answer has no %s of %s", object["kind"], apiVersion)
	}
	meta := jsontree.Only(jsontree.At(out, "metadata"), "labels", "annotations")
	for key, value := range jsontree.At(object, "metadata") {
		if key != "labels" && key != "annotations" {
			meta[key] = value
		}
	}
	out["metadata"] = meta
	return out, nil
}
