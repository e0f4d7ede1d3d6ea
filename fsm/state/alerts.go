package state

import (
	"iter"
	"strings"

	"github.com/steppe-project/steppe/model/alert"
)

// The tables of alerts.
const (
	TableAlerts    Table = "alerts"
	TableReceivers Table = "alert_receivers"
	TableSilences  Table = "alert_silences"
)

const alertsBySubject = 1

var (
	alertSchema = declare(keyed(TableAlerts, 63, func(a *alert.Alert) string { return a.ID },
		index[alert.Alert]{order: func(a, b *alert.Alert) int { return comparePair(a.Key, a.ID, b.Key, b.ID) }},
	))
	receiverSchema = declare(keyed(TableReceivers, 64, func(r *alert.Receiver) string { return r.Name }).called("alert receiver"))
	silenceSchema  = declare(keyed(TableSilences, 65, func(s *alert.Silence) string { return s.ID }).called("silence"))
)

// Alert returns an alert, or nil.
func (s *Snapshot) Alert(id string) *alert.Alert { return alertSchema.get(s, id) }

// Alerts yields the alerts by ID, including those that have ended.
func (s *Snapshot) Alerts() iter.Seq[*alert.Alert] { return alertSchema.all(s) }

// AlertsAbout yields the alerts with this Key, including those that have ended.
func (s *Snapshot) AlertsAbout(key string) iter.Seq[*alert.Alert] {
	return alertSchema.tree(s, alertsBySubject).Scan(func(a *alert.Alert) int { return strings.Compare(a.Key, key) }, nil, false)
}

// Receiver returns a receiver of alerts, or nil.
func (s *Snapshot) Receiver(name string) *alert.Receiver { return receiverSchema.get(s, name) }

// Receivers yields the receivers of alerts by name.
func (s *Snapshot) Receivers() iter.Seq[*alert.Receiver] { return receiverSchema.all(s) }

// Silences yields the silences by ID. Some may have expired.
func (s *Snapshot) Silences() iter.Seq[*alert.Silence] { return silenceSchema.all(s) }
