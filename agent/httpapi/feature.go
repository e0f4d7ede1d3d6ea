package httpapi

import (
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/feature"
)

// featureLevel describes one feature level (version of the replicated data) that this binary or the cluster knows.
type featureLevel struct {
	Level      int
	Name, Text string
	Active     bool
}

// features returns the cluster's feature level, as the answering server sees it.
func (s *Server) features(q *request) (any, error) {
	out, err := callRead(q, &msg.Features, q.status())
	if err != nil {
		return nil, err
	}
	levels := []featureLevel{}
	for _, d := range feature.All() {
		levels = append(levels, featureLevel{int(d.Level), d.Name, d.Text, int(d.Level) <= out.Active})
	}
	return struct {
		Active       int
		ActivatedAt  int64
		Understood   int
		Possible     int
		Lacking      []string
		HeldBy       []string
		KeptUntil    int64    `json:",omitempty"`
		WaitingFixes []string `json:",omitempty"`
		Levels       []featureLevel
		Servers      []*msg.FeatureServer
	}{
		out.Active, out.ActivatedAt, out.Understands, out.Possible, orEmpty(out.Lacking), orEmpty(out.Held),
		out.KeptUntil, feature.WaitingFixes(feature.Level(out.Active)), levels, orEmpty(out.Servers),
	}, nil
}

// activateFeature raises the cluster's feature level to the one in the request body. If the body names none, it uses the newest
// possible level.
func (s *Server) activateFeature(q *request) (any, error) {
	var body struct{ Level *int }
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	level := 0
	if body.Level != nil {
		if level = *body.Level; level < 1 {
			return nil, bad("feature level %d: levels start at 1; leave Level out for the newest that all servers understand", level)
		}
	}
	out, err := callWrite(q, &msg.FeatureActivate, &msg.FeatureActivateRequest{WriteOptions: q.writeOptions(), Level: level})
	if err != nil {
		return nil, err
	}
	return struct {
		Level int
		Index uint64
	}{out.Level, out.Index}, nil
}
