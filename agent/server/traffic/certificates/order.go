package certificates

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	attemptTimeout = 5 * time.Minute
	// nodesTimeout bounds the wait for all nodes to have a challenge, so that one stuck node blocks no order.
	nodesTimeout = 10 * time.Second
	// An order is polled at growing intervals from firstPoll to lastPoll, unless the ACME server asks for a different interval.
	firstPoll = 50 * time.Millisecond
	lastPoll  = 5 * time.Second
)

// errSuperseded ends an attempt whose host or settings have changed.
var errSuperseded = errors.New("the order is no longer wanted")

// attempt is one worker's exchange with the ACME server for one host.
type attempt struct {
	*Handlers
	directory  *directory
	host       string
	dns        bool // it may use the dns-01 challenge
	keys       *keyring
	last       *observer
	client     *acme.Client
	account    acme.Account
	order      acme.Order
	key        crypto.Signer // the private key of the ordered certificate
	sealedKey  string
	validating string // the authorization whose challenge this attempt has presented
}

func (h *Handlers) newAttempt(d *directory, host string) *attempt {
	last := &observer{transport: d.transport}
	return &attempt{
		Handlers: h, directory: d, host: host, keys: h.newKeyring(), last: last,
		client: &acme.Client{Directory: d.url, UserAgent: "steppe", HTTPClient: &http.Client{Transport: last, Timeout: requestTimeout}},
	}
}

// run does what is due for the host. It returns an error only if it could not record the result.
func (a *attempt) run(ctx context.Context) error {
	snap := a.cfg.Store.Snapshot()
	row := snap.Certificate(a.host)
	if row == nil || row.Progress.Settings != a.directory.digest {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	var err error
	if orderAt(row, accountLimit(snap)) <= a.cfg.Now().UnixNano() {
		if err = a.obtain(limited, row); err != nil && ctx.Err() == nil && !errors.Is(err, errSuperseded) {
			err = a.fail(ctx, err)
		}
	} else if current(row) {
		err = a.checkRenewal(ctx, row)
	}
	if errors.Is(err, errSuperseded) {
		return nil
	}
	return err
}

// change updates the host's row, provided that the attempt is still wanted.
func (a *attempt) change(ctx context.Context, change func(*routing.Certificate)) (uint64, error) {
	if a.cfg.Store.Snapshot().Certificate(a.host) == nil {
		return 0, errSuperseded
	}
	return a.update(ctx, a.host, func(row *routing.Certificate) error {
		if row.Progress.Settings != a.directory.digest {
			return errSuperseded
		}
		change(row)
		return nil
	})
}

// obtain drives the host's ACME order from its current status until the certificate is stored.
func (a *attempt) obtain(ctx context.Context, row *routing.Certificate) error {
	if err := a.signIn(ctx); err != nil {
		return err
	}
	var err error
	if row.Progress.OrderURL == "" {
		err = a.open(ctx, row)
	} else {
		a.order.Location = row.Progress.OrderURL
		a.sealedKey = row.Progress.OrderKey
		a.key, err = a.keys.open(ctx, hostOwner(a.host), a.sealedKey)
	}
	delays := retry.Backoff{First: firstPoll, Max: lastPoll}
	for err == nil {
		if err = a.readOrder(ctx); err != nil {
			break
		}
		switch a.order.Status {
		case acme.StatusValid:
			return a.download(ctx)
		case acme.StatusPending:
			err = a.authorize(ctx, a.challenges(ctx, row.Progress))
		case acme.StatusReady:
			err = a.finalize(ctx)
		case acme.StatusProcessing:
		default:
			return a.whyInvalid(ctx)
		}
		if err == nil && a.order.Status != acme.StatusReady && !wake.Sleep(ctx, max(delays.Next(), a.last.retryAfter)) {
			err = ctx.Err()
		}
	}
	return err
}

func (a *attempt) readOrder(ctx context.Context) error {
	order, err := a.client.GetOrder(ctx, a.account, acme.Order{Location: a.order.Location})
	if err == nil {
		a.order = order
	}
	return err
}

// open creates a new ACME order and its private key, and stores both.
func (a *attempt) open(ctx context.Context, row *routing.Certificate) (err error) {
	if a.key, a.sealedKey, err = a.keys.generate(ctx, hostOwner(a.host)); err != nil {
		return err
	}
	request := func(replaces string) acme.Order {
		if net.ParseIP(a.host) != nil {
			return acme.Order{Identifiers: []acme.Identifier{{Type: "ip", Value: a.host}}, Replaces: replaces}
		}
		return acme.Order{Identifiers: []acme.Identifier{{Type: "dns", Value: a.host}}, Replaces: replaces}
	}
	// Naming the certificate that it replaces exempts a renewal from rate limits.
	var replaces string
	if certs, err := parseCertificates(row.Chain); err == nil && current(row) && row.CheckAt != 0 {
		replaces, _ = acme.ARIUniqueIdentifier(certs[0])
	}
	order, err := a.client.NewOrder(ctx, a.account, request(replaces))
	if err != nil && replaces != "" && a.refused() {
		// Retry without naming the old certificate: another account ordered it, or an order that was never stored already replaces it.
		order, err = a.client.NewOrder(ctx, a.account, request(""))
	}
	if err != nil {
		return err
	}
	if order.Location == "" {
		return errors.New("the directory gave no URL for the order")
	}
	a.order = order
	_, err = a.change(ctx, func(row *routing.Certificate) {
		row.Progress.OrderURL = order.Location
		row.Progress.OrderKey = a.sealedKey
		row.RetryAt = 0
	})
	return err
}

// refused reports whether the ACME server rejected the latest request, so that repeating it would not help.
func (a *attempt) refused() bool {
	return a.last.status/100 == 4 && a.last.status != http.StatusTooManyRequests
}

// authorize starts the validation of the host, unless that is under way.
func (a *attempt) authorize(ctx context.Context, types []string) error {
	for _, url := range a.order.Authorizations {
		authz, err := a.client.GetAuthorization(ctx, a.account, url)
		if err != nil {
			return err
		}
		if authz.Status == acme.StatusInvalid {
			return a.whyInvalid(ctx)
		}
		if authz.Status != acme.StatusPending || url == a.validating {
			continue
		}
		challenge, err := choose(authz.Challenges, types)
		if err != nil {
			return err
		}
		if err := a.present(ctx, challenge); err != nil {
			return err
		}
		a.validating = url
		if err := a.initiate(ctx, url, challenge); err != nil {
			return err
		}
	}
	return nil
}

// initiate asks the ACME server to validate a challenge, unless the previous leader has done so.
func (a *attempt) initiate(ctx context.Context, authzURL string, c acme.Challenge) error {
	if c.Status != acme.StatusPending {
		return nil
	}
	_, err := a.client.InitiateChallenge(ctx, a.account, c)
	if err == nil || !a.refused() {
		return err
	}
	refusal := *a.last
	authz, _ := a.client.GetAuthorization(ctx, a.account, authzURL) // if this fails, the original error is reported
	if slices.ContainsFunc(authz.Challenges, func(c acme.Challenge) bool { return c.Status != acme.StatusPending }) {
		return nil
	}
	*a.last = refusal
	return err
}

// choose returns the challenge that is being validated already, else the first of types that is offered.
func choose(offered []acme.Challenge, types []string) (acme.Challenge, error) {
	if i := slices.IndexFunc(offered, func(c acme.Challenge) bool { return c.Status != acme.StatusPending && slices.Contains(types, c.Type) }); i >= 0 {
		return offered[i], nil
	}
	for _, kind := range types {
		if i := slices.IndexFunc(offered, func(c acme.Challenge) bool { return c.Type == kind }); i >= 0 {
			return offered[i], nil
		}
	}
	return acme.Challenge{}, acme.Problem{Type: acme.ProblemTypeRejectedIdentifier, Detail: "it offers none of the challenges " + strings.Join(types, ", ")}
}

// present puts a challenge into DNS, or on all nodes, because the ACME server may contact any of them.
func (a *attempt) present(ctx context.Context, c acme.Challenge) error {
	challenge := &routing.Challenge{Type: c.Type, Token: c.Token, KeyAuthorization: c.KeyAuthorization}
	index, err := a.change(ctx, func(row *routing.Certificate) { row.Challenge = challenge })
	if err != nil {
		return err
	}
	if c.Type == routing.ChallengeDNS {
		if err := a.cfg.Zones.AwaitChallenge(ctx, a.host, challenge); err != nil {
			return fmt.Errorf("%w: %w", errNoRecord, err)
		}
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, nodesTimeout)
	defer cancel()
	if err := a.cfg.AwaitNodes(limited, index); err != nil && ctx.Err() == nil {
		a.cfg.Logger.Warn("not all nodes have confirmed an ACME challenge; asking for its validation anyway", "host", a.host)
	}
	return ctx.Err()
}

func (a *attempt) finalize(ctx context.Context) error {
	request := &x509.CertificateRequest{DNSNames: []string{a.host}}
	if address := net.ParseIP(a.host); address != nil {
		request = &x509.CertificateRequest{IPAddresses: []net.IP{address}}
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, request, a.key)
	if err != nil {
		return err
	}
	_, err = a.client.FinalizeOrder(ctx, a.account, acme.Order{Location: a.order.Location, Finalize: a.order.Finalize}, csr)
	if err == nil || !a.refused() && a.last.status != http.StatusOK {
		return err
	}
	// The order's status tells whether it failed, or the previous leader finalized it a moment ago.
	refusal := *a.last
	if err := a.readOrder(ctx); err != nil || a.order.Status != acme.StatusReady {
		return err
	}
	*a.last = refusal
	return err
}

// whyInvalid returns the error of an order that has failed.
func (a *attempt) whyInvalid(ctx context.Context) error {
	for _, url := range a.order.Authorizations {
		authz, _ := a.client.GetAuthorization(ctx, a.account, url) // if this fails, the order's own error is used
		for _, c := range authz.Challenges {
			if c.Error != nil {
				return &challengeError{kind: c.Type, problem: *c.Error}
			}
		}
	}
	if a.order.Error != nil {
		return fmt.Errorf("%w: %w", errInvalidOrder, *a.order.Error)
	}
	return errInvalidOrder
}

func (a *attempt) download(ctx context.Context) error {
	chains, err := a.client.GetCertificateChain(ctx, a.account, a.order.Certificate)
	if err != nil {
		return err
	}
	issued, err := newPair(chains[0].ChainPEM, a.key)
	if err == nil {
		err = issued.leaf.VerifyHostname(a.host)
	}
	now := a.cfg.Now()
	if err == nil && !now.Before(issued.leaf.NotAfter) {
		err = fmt.Errorf("it expired on %s, so check the servers' clocks", moment(unixNano(issued.leaf.NotAfter)))
	}
	if err != nil {
		return fmt.Errorf("%w: its certificate cannot be used: %w", errInvalidOrder, err)
	}
	_, err = a.change(ctx, func(row *routing.Certificate) {
		issued.install(row, routing.SourceACME, a.sealedKey)
		row.Directory = a.directory.url
		planRenewal(row, chains[0].RenewalInfo, now)
		row.RenewAt = cmp.Or(row.RenewAt, twoThirds(row))
		// Enforce a minimum delay, so that a wrong clock or renewal window cannot cause a loop of orders.
		row.RenewAt = max(row.RenewAt, now.Add(min(time.Hour, issued.leaf.NotAfter.Sub(now)/2)).UnixNano())
		row.Progress = routing.Progress{Directory: row.Progress.Directory, Settings: row.Progress.Settings, ALPN: row.Progress.ALPN}
		row.Challenge = nil
		row.Problem = ""
		row.RetryAt = 0
	})
	if err == nil {
		a.cfg.Logger.Info("obtained a certificate", "host", a.host, "issuer", issuerName(issued.leaf), "expires", issued.leaf.NotAfter)
	}
	return err
}

// checkRenewal asks the ACME server when to renew (ARI, RFC 9773). A server that is about to revoke a certificate suggests an earlier time.
func (a *attempt) checkRenewal(ctx context.Context, row *routing.Certificate) error {
	info := &acme.RenewalInfo{}
	certs, err := parseCertificates(row.Chain)
	if err == nil {
		*info, err = a.client.GetRenewalInfo(ctx, certs[0])
	}
	if errors.Is(err, acme.ErrUnsupported) {
		info = nil
	} else if err != nil && ctx.Err() == nil {
		a.cfg.Logger.Info("cannot ask when to renew a certificate; keeping the planned time", "host", a.host, "error", err)
	}
	_, err = a.change(ctx, func(row *routing.Certificate) { planRenewal(row, info, a.cfg.Now()) })
	return err
}

// planRenewal sets RenewAt and CheckAt. info is nil if the ACME server offers no renewal information, and empty if the request for it failed.
func planRenewal(row *routing.Certificate, info *acme.RenewalInfo, now time.Time) {
	row.CheckAt = 0
	if info == nil {
		return
	}
	pause := 6 * time.Hour
	if info.RetryAfter != nil {
		pause = min(max(time.Until(*info.RetryAfter), time.Hour), day)
	}
	row.CheckAt = now.Add(pause).UnixNano()
	window := info.SuggestedWindow
	if info.HasWindow() && (row.RenewAt < unixNano(window.Start) || row.RenewAt > unixNano(window.End)) {
		row.RenewAt = min(unixNano(info.SelectedTime), row.NotAfter-(row.NotAfter-row.NotBefore)/10)
	}
}
