package catalog

import (
	"cmp"
	"reflect"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/routing"
)

// bytesPerRow is what an ordinary row takes in a message. A larger route counts as several rows.
const bytesPerRow = 256

// ingress adds all that nodes need for their ingress.
func (b *builder) ingress(snap *state.Snapshot) {
	b.settings(snap.IngressSettings())
	for e := range snap.Routes() {
		if e.Served() || e.Closes() {
			b.route(nil, e)
		}
	}
	for c := range snap.Certificates() {
		b.certificate(nil, c)
	}
}

func (b *builder) settings(s *routing.Settings) {
	b.part().Ingress = &msg.CatalogIngress{TrustedProxies: s.TrustedProxies, AccessLog: s.AccessLog, FloatingAddress: s.Floating()}
}

func (b *builder) route(before, after *routing.Entry) {
	row := &msg.CatalogRoute{Key: cmp.Or(after, before).Key()}
	if after != nil && (after.Served() || after.Closes()) {
		row.Entry = apps.MarkGenerated(b.snap, after).ForNodes()
	}
	u := b.part()
	u.Routes = append(u.Routes, row)
	b.extra += row.Msgsize() / bytesPerRow
}

func (b *builder) certificate(before, after *routing.Certificate) {
	host := cmp.Or(after, before).Host
	if row := announcement(host, after); !reflect.DeepEqual(row, announcement(host, before)) {
		u := b.part()
		u.Certificates = append(u.Certificates, row)
	}
}

func announcement(host string, c *routing.Certificate) *msg.CatalogCertificate {
	if c == nil {
		return &msg.CatalogCertificate{Host: host}
	}
	return &msg.CatalogCertificate{Host: host, KeyIndex: c.KeyIndex, Redirects: c.Redirects(), Challenge: c.Challenge}
}
