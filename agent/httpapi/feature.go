package httpapi

import (
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/feature"
)

// featureLevel describes a feature level (version of the replicated data).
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
	levels := []featureLevel{{int(feature.Newest), "newest", "The data of this release.", out.Active >= int(feature.Newest)}}
	return struct {
		Active      int
		ActivatedAt int64
		Understood  int
		Possible    int
		Lacking     []string
		HeldBy      []string
		Obstacles   []string
		Levels      []featureLevel
		Servers     []*msg.FeatureServer
	}{
		out.Active, out.ActivatedAt, out.Understands, out.Possible, orEmpty(out.Lacking), orEmpty(out.Held), orEmpty(out.Obstacles),
		levels, orEmpty(out.Servers),
	}, nil
}

// lowerFeature takes the cluster back to the feature level of the previous release.
func (s *Server) lowerFeature(q *request) (any, error) {
	var body struct{ DryRun bool }
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.FeatureLower, &msg.FeatureLowerRequest{WriteOptions: q.writeOptions(), DryRun: body.DryRun})
	if err != nil {
		return nil, err
	}
	return struct {
		Level                 int
		Drops, Opens, Unready []string
	}{out.Level, orEmpty(out.Drops), orEmpty(out.Opens), orEmpty(out.Unready)}, nil
}

// activateFeature raises the cluster's feature level to the one in the request body. If the body names none, it uses the newest.
func (s *Server) activateFeature(q *request) (any, error) {
	var body struct{ Level *int }
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	level := 0
	if body.Level != nil {
		if level = *body.Level; level < 1 {
			return nil, bad("feature level %d: levels start at 1; leave Level out for the newest", level)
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
