package certificates

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// batchSize and batchBytes limit the rows and the bytes of certificate chains in one command.
	batchSize  = 2048
	batchBytes = 4 << 20
	// longestSleep bounds the wait for the next due time, because the cluster's clock can jump.
	longestSleep = 10 * time.Minute
	// keyPatience is how long an encryption key must be missing before it counts as lost. Replacing all certificates just
	// because another server was slow would use up rate limits, and replace the CA that clients trust.
	keyPatience = 10 * time.Second
	// keepUnused is how long an ACME certificate is kept after its routes are gone. keepOrder is the same for an unfinished ACME order.
	keepUnused = 30 * day
	keepOrder  = time.Hour
)

// leader holds the in-memory state of one leadership term. All of it can be rebuilt from the state store.
type leader struct {
	*Handlers
	wake      chan struct{}
	timer     *time.Timer
	caughtUp  bool
	authority *authority
	parsed    map[*model.SealedVariable]parsed
	missing   map[string]time.Time // since when each encryption key has been missing
	directory *directory
	workers   workers
	// named has the wishes that name a variable, by host. unwatch ends the watch over those variables.
	named   map[string]wish
	unwatch func()
	// settled is the state of the last pass, if that has succeeded. limit is the end of a rate limit on the whole account, and next is
	// when all certificates must be checked again.
	settled     *state.Snapshot
	limit, next int64
	// waiting has the hosts whose orders were due, but have found no worker.
	waiting []string
}

func (h *Handlers) newLeader() *leader {
	l := &leader{Handlers: h, wake: make(chan struct{}, 1), parsed: map[*model.SealedVariable]parsed{}, missing: map[string]time.Time{}}
	l.timer = time.AfterFunc(longestSleep, func() { wake.Signal(l.wake) })
	l.named = map[string]wish{}
	l.workers.byHost, l.unwatch = map[string]*worker{}, func() {}
	return l
}

// close waits for the workers, whose context must have ended.
func (l *leader) close() {
	l.timer.Stop()
	l.unwatch()
	l.workers.running.Wait()
	l.directory.close()
}

// LeaderTask issues and renews the certificates during one term of leadership.
func (h *Handlers) LeaderTask() loop.Task {
	l := h.newLeader()
	return loop.Task{
		Run:        l.tend,
		Tables:     append([]state.Table{state.TableRoutes, state.TableCertificates, state.TableNamespaces, state.TableConfig}, commonTables...),
		Wake:       l.wake,
		MaxBackoff: keyPatience / 2,
		Failure:    "cannot update the certificates of the ingress; retrying",
		Close:      l.close,
	}
}

// pass is one comparison of certificates with the routes. For a row that needs no change, it does no
// cryptography and no I/O.
type pass struct {
	*leader
	snap     *state.Snapshot
	settings *routing.Settings
	digest   string // digest of the ACME settings
	now      time.Time
	keys     *keyring
	batch    fsm.PutCertificates
	chains   int // the bytes of the chains in batch
}

func (l *leader) tend(ctx context.Context) error {
	l.timer.Stop()
	if snap := l.cfg.Store.Snapshot(); !l.caughtUp && !snap.HasRoutes() && snap.Count(state.TableCertificates) == 0 {
		return nil
	}
	if !l.caughtUp {
		if _, err := l.cfg.Host.ReadIndex(ctx); err != nil {
			return err
		}
		l.caughtUp = true
	}
	snap := l.cfg.Store.Snapshot()
	p := &pass{leader: l, snap: snap, settings: snap.IngressSettings(), digest: digestOf(snap), now: l.cfg.Now(), keys: l.newKeyring()}
	maps.DeleteFunc(l.parsed, func(v *model.SealedVariable, _ parsed) bool { return snap.Variable(v.Namespace, v.Path) != v })
	wishes, wanted := newWisher(snap, p.now), map[string]wish{}
	hosts := p.dueHosts(wishes.names.Wildcard)
	for _, host := range hosts {
		w, needed := wishes.of(host)
		delete(l.named, host)
		if needed {
			wanted[host] = w
		}
		if needed && w.variable != "" {
			l.named[host] = w
		}
	}
	l.watchVariables(ctx, snap)
	l.settled = nil
	if err := p.settleAll(ctx, hosts, wanted); err != nil {
		return err
	}
	l.settled = snap
	p.dispatch(ctx, hosts, wanted)
	if len(wanted) > 0 || snap.Count(state.TableCertificates) > 0 {
		l.timer.Reset(time.Duration(p.next - l.cfg.Now().UnixNano()))
	}
	return nil
}

// wakeAt schedules another check of the certificates at the given time, unless that time has passed.
func (p *pass) wakeAt(at int64) {
	if at > p.now.UnixNano() {
		p.next = min(p.next, at)
	}
}

// reached reports whether a time has come. If not, it schedules another check of the certificates for that time.
func (p *pass) reached(at int64) bool {
	p.wakeAt(at)
	return at <= p.now.UnixNano()
}

func (p *pass) settleAll(ctx context.Context, hosts []string, wanted map[string]wish) error {
	rows := certificatesOf(p.snap, hosts)
	for _, row := range rows {
		if _, needed := wanted[row.Host]; !needed {
			if err := p.retire(ctx, row); err != nil {
				return err
			}
		}
	}
	if err := p.flush(ctx, 1); err != nil || len(wanted) == 0 {
		return err
	}
	if err := p.awaitKeys(ctx, rows); err != nil {
		return err
	}
	if err := p.loadAuthority(ctx); err != nil {
		return err
	}
	for _, host := range seq.SortedKeys(wanted) {
		row := routing.Certificate{Host: host}
		stored := p.snap.Certificate(host)
		if stored != nil {
			row = *stored
		}
		if err := p.settle(ctx, &row, wanted[host]); err != nil {
			return fmt.Errorf("%s: %w", host, err)
		}
		if err := p.put(ctx, stored, &row); err != nil {
			return err
		}
	}
	if err := p.flush(ctx, 1); err != nil {
		return err
	}
	return p.resealAccounts(ctx)
}

// awaitKeys returns an error while the key that encrypted a stored row is missing but may still become available.
func (p *pass) awaitKeys(ctx context.Context, rows []*routing.Certificate) error {
	ids := map[string]bool{}
	if a := p.snap.IngressAuthority(); a != nil {
		ids[secrets.SealedWith(a.Key)] = true
	}
	for _, row := range rows {
		ids[secrets.SealedWith(row.Key)] = true
	}
	var err error
	for id := range ids {
		if !p.lost(ctx, id) && !p.keys.has(ctx, id) {
			err = fmt.Errorf("no server gave the key %s that sealed them; if it stays missing, they are replaced", id)
		}
	}
	return err
}

// lost reports whether an encryption key has been missing for keyPatience.
func (p *pass) lost(ctx context.Context, id string) bool {
	if p.keys.has(ctx, id) {
		delete(p.missing, id)
		return false
	}
	if p.missing[id].IsZero() {
		p.missing[id] = p.now
	}
	return p.reached(p.missing[id].Add(keyPatience).UnixNano())
}

// settle brings a certificate's row up to date, except for changes that need an ACME order.
func (p *pass) settle(ctx context.Context, row *routing.Certificate, w wish) error {
	row.UnusedSince = 0
	ordered := p.ordered(row.Host, w)
	if ordered {
		p.settleProgress(ctx, row)
	} else {
		row.Progress = routing.Progress{}
		row.Challenge = nil
		row.RetryAt = 0
		row.Problem = ""
	}
	if w.variable != "" {
		if err := p.fromVariable(ctx, row, w); err != nil {
			return err
		}
	}
	if w.shared {
		if err := p.share(ctx, row); err != nil {
			return err
		}
	}
	// If routes no longer name the certificate's variable, keep serving that certificate until the ACME order completes.
	unnamed := row.Source == routing.SourceVariable && w.variable == "" && !ordered && !w.shared
	if unnamed || !p.servable(ctx, row, w) {
		if row.Trusted() {
			row.Lapsed = min(row.NotAfter, p.now.UnixNano())
		}
		if err := p.issue(ctx, row); err != nil {
			return err
		}
	}
	if !ordered && !w.shared && w.variable == "" {
		row.Lapsed = 0 // no trusted certificate is wanted any more
		row.Problem = p.whyNotOrdered(row)
	}
	return p.resealRow(ctx, row)
}

// ordered reports whether a host's certificate should come from the ACME directory.
func (p *pass) ordered(host string, w wish) bool {
	return p.settings.Email != "" && w.variable == "" && !w.shared && (w.dns || !routing.IsWildcard(host)) && orderable(p.settings, host)
}

// whyNotOrdered returns the Problem text for a host that gets its certificate neither from a variable nor from ACME. It is usually empty.
func (p *pass) whyNotOrdered(row *routing.Certificate) string {
	switch {
	case row.Source == routing.SourceACME && p.settings.Email == "":
		return "the certificate will not be renewed, because ACME is off: turn it on with steppe ingress set -email ADDRESS"
	case p.settings.Email != "" && routing.IsWildcard(row.Host) && orderable(p.settings, row.Host):
		return wildcardProblem
	case row.Source == routing.SourceACME:
		return "the certificate will not be renewed, because Let's Encrypt refuses names that are not public: use steppe ingress set -directory URL"
	}
	return ""
}

// servable reports whether a row's certificate can stay until there is a better one.
func (p *pass) servable(ctx context.Context, row *routing.Certificate, w wish) bool {
	if !p.keys.opens(ctx, row.Key) || p.reached(row.NotAfter) {
		return false
	}
	switch row.Source {
	case routing.SourceCluster:
		return row.Issuer == p.authority.leaf.Subject.CommonName && row.NotBefore <= p.now.UnixNano() && !p.reached(row.RenewAt)
	case routing.SourceVariable:
		return row.Namespace == w.namespace
	}
	return true
}

// settleProgress clears the order state left from earlier ACME settings.
func (p *pass) settleProgress(ctx context.Context, row *routing.Certificate) {
	progress := &row.Progress
	if progress.Directory != p.settings.DirectoryURL() || progress.OrderKey != "" && !p.keys.opens(ctx, progress.OrderKey) {
		closeOrder(row)
	}
	if progress.Settings != p.digest {
		*progress = routing.Progress{Directory: p.settings.DirectoryURL(), Settings: p.digest, OrderURL: progress.OrderURL, OrderKey: progress.OrderKey}
		row.Problem = ""
		row.RetryAt = 0
	}
	if row.Problem == "" && row.Source != routing.SourceACME && !p.reached(p.limit) {
		row.Problem = "the account has reached a rate limit of the certificate authority; orders go on by themselves as the limit allows"
	}
}

func closeOrder(row *routing.Certificate) {
	row.Progress.OrderURL = ""
	row.Progress.OrderKey = ""
	row.Challenge = nil
}

// digestOf hashes the settings that, when changed, may fix a failed order.
func digestOf(snap *state.Snapshot) string {
	s := snap.IngressSettings()
	parts := []string{s.DirectoryURL(), s.Email, s.DirectoryCA}
	if s.Binding != nil {
		parts = append(parts, s.Binding.Key)
	}
	for z := range snap.Zones() {
		parts = append(parts, strconv.FormatUint(z.ModifyIndex, 10))
	}
	sum := sha256.Sum256([]byte(strings.Join(parts, "\n")))
	return hex.EncodeToString(sum[:8])
}

// accountLimit returns the end of the last rate limit that applies to all hosts.
func accountLimit(snap *state.Snapshot) (until int64) {
	digest := digestOf(snap)
	for row := range snap.Certificates() {
		if row.Progress.AccountWide && row.Progress.Settings == digest {
			until = max(until, row.Progress.LimitedUntil)
		}
	}
	return until
}

// retire removes the certificate of a host without routes, unless redeploying the host would then need a new, rate-limited order.
func (p *pass) retire(ctx context.Context, stored *routing.Certificate) error {
	row := *stored
	row.Challenge = nil
	if row.UnusedSince == 0 {
		row.UnusedSince = p.now.UnixNano()
	}
	keep := row.Progress.LimitedUntil
	if row.Source == routing.SourceACME && !p.isCopy(stored) {
		keep = max(keep, min(row.NotAfter, row.UnusedSince+int64(keepUnused)))
	}
	if row.Progress.OrderURL != "" {
		keep = max(keep, row.UnusedSince+int64(keepOrder))
	}
	if row.Source == routing.SourceVariable || p.lost(ctx, secrets.SealedWith(row.Key)) || p.reached(keep) {
		p.batch.Delete = append(p.batch.Delete, fsm.CertificateVersion{Host: row.Host, ModifyIndex: row.ModifyIndex})
		return p.flush(ctx, batchSize)
	}
	if err := p.resealRow(ctx, &row); err != nil {
		return err
	}
	return p.put(ctx, stored, &row)
}

func (p *pass) reseal(ctx context.Context, owner, text string) (string, error) {
	// Use a fresh snapshot: the first encryption in this pass may have created the key.
	return p.keys.reseal(ctx, p.cfg.Store.Snapshot().VariableKeyID(), owner, text)
}

func (p *pass) resealRow(ctx context.Context, row *routing.Certificate) (err error) {
	if row.Key, err = p.reseal(ctx, hostOwner(row.Host), row.Key); err != nil {
		return err
	}
	row.Progress.OrderKey, err = p.reseal(ctx, hostOwner(row.Host), row.Progress.OrderKey)
	return err
}

// resealAccounts re-encrypts the key of the ACME account in use. An account whose key is lost is replaced at its next order.
func (p *pass) resealAccounts(ctx context.Context) error {
	stored := p.snap.ACMEAccount(p.settings.DirectoryURL())
	if stored == nil {
		return nil
	}
	account := *stored
	key, err := p.reseal(ctx, accountOwner(account.Directory), account.Key)
	if err != nil || key == account.Key {
		return err
	}
	account.Key = key
	_, err = p.writer.Propose(ctx, "", &fsm.PutACMEAccount{Account: account})
	return err
}

func sameRow(a, b *routing.Certificate) bool { return reflect.DeepEqual(a, b) }

// put adds a row to the batch if it differs from the stored one.
func (p *pass) put(ctx context.Context, stored, row *routing.Certificate) error {
	if sameRow(stored, row) {
		return nil
	}
	p.batch.Put = append(p.batch.Put, row)
	p.chains += len(row.Chain)
	return p.flush(ctx, batchSize)
}

// flush writes the batch if it has at least the given number of rows, or has reached batchBytes.
func (p *pass) flush(ctx context.Context, atLeast int) error {
	if len(p.batch.Put)+len(p.batch.Delete) < atLeast && p.chains < batchBytes {
		return nil
	}
	_, err := p.writer.Propose(ctx, "", &p.batch)
	p.batch = fsm.PutCertificates{}
	p.chains = 0
	return err
}
