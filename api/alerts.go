package api

import (
	"context"
	"net/url"
	"strconv"

	"github.com/steppe-project/steppe/model/alert"
)

// Alerts is the API for alerts, their receivers and silences.
type Alerts struct{ c *Client }

// Alerts returns the API for alerts.
func (c *Client) Alerts() Alerts { return Alerts{c} }

// SilenceRequest asks to silence the alerts that match all of its non-empty fields. If it sets no field to match by, it
// silences all alerts of the request's namespace.
type SilenceRequest struct {
	// AlertID may be a prefix.
	AlertID, JobID, NodeID, Kind string
	// For is a duration, such as "2h".
	For     string
	Comment string
}

// List lists the alerts that fire in the query's namespace and in the cluster. all adds those that have ended.
func (a Alerts) List(ctx context.Context, all bool, q *Query) ([]*alert.Alert, Meta, error) {
	return get[[]*alert.Alert](ctx, a.c, "/v1/alerts", with(q, "all", strconv.FormatBool(all)))
}

// Receivers lists the receivers without their secrets.
func (a Alerts) Receivers(ctx context.Context, q *Query) ([]*alert.Receiver, Meta, error) {
	return get[[]*alert.Receiver](ctx, a.c, "/v1/alerts/receivers", q)
}

// AddReceiver adds a receiver, and returns it with its defaults. With replace, it overwrites a receiver of the same name.
func (a Alerts) AddReceiver(ctx context.Context, r *alert.Receiver, replace bool) (*alert.Receiver, error) {
	return put[alert.Receiver](ctx, a.c, "/v1/alerts/receivers", params("replace", strconv.FormatBool(replace)), r)
}

// RemoveReceiver removes a receiver.
func (a Alerts) RemoveReceiver(ctx context.Context, name string) error {
	_, err := a.c.Delete(ctx, "/v1/alerts/receiver/"+url.PathEscape(name), nil, nil)
	return err
}

// Test sends a test notification to a receiver, or to all receivers if name is empty, and returns each outcome.
func (a Alerts) Test(ctx context.Context, name string) ([]alert.TestResult, error) {
	out, err := put[[]alert.TestResult](ctx, a.c, "/v1/alerts/test", params("receiver", name), nil)
	return *out, err
}

// Silences lists the silences of the query's namespace, and those of the cluster.
func (a Alerts) Silences(ctx context.Context, q *Query) ([]*alert.Silence, Meta, error) {
	return get[[]*alert.Silence](ctx, a.c, "/v1/alerts/silences", q)
}

// Silence adds a silence.
func (a Alerts) Silence(ctx context.Context, r *SilenceRequest, q *Query) (*alert.Silence, error) {
	return put[alert.Silence](ctx, a.c, "/v1/alerts/silences", q, r)
}

// RemoveSilence removes the silence whose ID begins with id.
func (a Alerts) RemoveSilence(ctx context.Context, id string) error {
	_, err := a.c.Delete(ctx, "/v1/alerts/silence/"+url.PathEscape(id), nil, nil)
	return err
}
