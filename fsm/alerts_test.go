package fsm_test

import (
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/alert"
)

// alerting draws a write of alerts, receivers or silences.
func (d draw) alerting() fsm.Body {
	id, name := d.one("alert", 4), d.of("chat", "mail")
	begin := &alert.Alert{ID: id, Key: d.of("a", "b", ""), Kind: d.of(alert.CrashLoop, alert.Unplaced), Severity: d.of(alert.Warning, alert.Critical)}
	bodies := []fsm.Body{
		&fsm.UpdateAlerts{Begin: []*alert.Alert{begin}},
		&fsm.UpdateAlerts{End: []fsm.AlertEnd{{ID: id}}, Begin: []*alert.Alert{begin}, Collect: []string{d.one("alert", 4)}},
		&fsm.AlertDelivery{Receiver: name, CreateIndex: uint64(d.count(9)), Status: d.of(alert.Firing, alert.Resolved),
			Alerts: []string{id}, Problem: d.of("", "down")},
		&fsm.PutReceiver{Receiver: alert.Receiver{Name: name, Sealed: d.of("x", "y", "")}, Replace: d.yes(), Reseal: d.of("", "", "x")},
		&fsm.DeleteReceiver{Name: name},
		&fsm.PutSilence{Silence: alert.Silence{ID: id, Namespace: d.of("*", "default", "other"), Until: int64(d.count(1)) << 62}},
		&fsm.DeleteSilences{IDs: []string{id}},
	}
	return bodies[d.count(len(bodies)-1)]
}
