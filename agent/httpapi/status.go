package httpapi

import (
	"context"
	"encoding/base64"
	"errors"
	"io"
	"maps"
	"net/http"
	"strings"

	"github.com/steppe-project/steppe/agent/answers"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) statusRoutes() []Route {
	return []Route{
		get("/v1/status/leader", "Name the leader's RPC address.", s.leader),
		get("/v1/status/peers", "List the raft servers' RPC addresses.", s.peers),
		get("/v1/status/addresses", "List the servers' hosts, and those that follow the live servers.", s.apiAddresses).unpaged(),
		get("/v1/regions", "List the regions.", s.regions),
		get("/v1/region", "Describe a region, and what it copies. With `capabilities`, fail unless the caller has one of them in the namespace.",
			s.regionStatus),
		put("/v1/region/follow", "Copy namespaces and access control from another region, or from none.", s.regionFollow),
		put("/v1/search", "Find ids by prefix.", s.search),
		put("/v1/search/fuzzy", "Find names by part.", s.fuzzySearch),
		stream("/v1/event/stream", "Stream the cluster's events. With `payload=false` they only name what has changed, and `{}` comes every five seconds.",
			s.events).orSocket(),
		get("/.well-known/jwks.json", "Read the cluster's public signing keys.", s.jwks),
		get("/.well-known/openid-configuration", "Discover the issuer of the identities of tasks, at a server with oidc_issuer.",
			s.discovery).needs(rpc.Public),
	}
}

func (s *Server) leader(q *request) (any, error) {
	out, err := call(q, &msg.StatusLeader, q.status())
	if err != nil {
		return nil, err
	}
	if out.Value == "" {
		return nil, model.Errorf(model.CodeUnavailable, "No cluster leader")
	}
	return out.Value, nil
}

func (s *Server) peers(q *request) (any, error) {
	out, err := call(q, &msg.StatusPeers, q.status())
	return orEmpty(out.Values), err
}

func (s *Server) regions(q *request) (any, error) {
	out, err := call(q, &msg.StatusRegions, q.status())
	return orEmpty(out.Values), err
}

func (s *Server) search(q *request) (any, error) {
	var body struct{ Prefix, Context string }
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	out, err := callRead(q, &msg.Search, &msg.SearchRequest{QueryOptions: q.query, Text: body.Prefix, Context: body.Context})
	if err != nil {
		return nil, err
	}
	matches := map[string][]string{}
	for c, ms := range out.Matches {
		ids := []string{}
		for _, m := range ms {
			ids = append(ids, m.ID)
		}
		matches[c] = ids
	}
	return map[string]any{"Matches": matches, "Truncations": out.Truncations, "Index": out.Index,
		"KnownLeader": out.KnownLeader, "LastContact": out.LastContact}, nil
}

func (s *Server) fuzzySearch(q *request) (any, error) {
	var body struct{ Text, Context string }
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	out, err := callRead(q, &msg.Search, &msg.SearchRequest{QueryOptions: q.query, Text: body.Text, Context: body.Context, Fuzzy: true})
	if err != nil {
		return nil, err
	}
	return map[string]any{"Matches": out.Matches, "Truncations": out.Truncations, "Index": out.Index,
		"KnownLeader": out.KnownLeader, "LastContact": out.LastContact}, nil
}

// topics reads ?topic=Topic:key (repeatable); none means all.
func (q *request) topics() (map[string][]string, error) {
	out := map[string][]string{}
	for _, t := range q.r.URL.Query()["topic"] {
		topic, key, ok := strings.Cut(t, ":")
		if topic == "" || strings.HasPrefix(key, ":") {
			return nil, bad("Invalid key value pair for topic: %q", t)
		}
		if !ok || key == "" {
			key = "*"
		}
		out[topic] = append(out[topic], key)
	}
	if len(out) == 0 {
		out["*"] = []string{"*"}
	}
	return out, nil
}

func (s *Server) events(q *request) (any, error) {
	topics, err := q.topics()
	if err != nil {
		return nil, err
	}
	payload, err := q.flag("payload")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(q.r.Context())
	defer cancel()
	ctx, passed := answers.WithReceipts(ctx)
	st, err := msg.EventStream.Open(ctx, q.servers())
	if err != nil {
		return nil, err
	}
	defer st.Close()
	req := &msg.EventStreamRequest{QueryOptions: q.query, Index: q.query.MinIndex, Topics: topics, NoPayload: !payload && q.param("payload") != ""}
	if err := st.Send(req); err != nil {
		return nil, err
	}
	_ = st.CloseSend()
	first := true
	for {
		b, err := st.Recv()
		if err != nil {
			if first && !errors.Is(err, io.EOF) {
				return nil, err
			}
			return nil, errDone
		}
		if b.Err != "" && first {
			return nil, model.Errorf(model.CodeInvalid, "%s", b.Err)
		}
		if first {
			first = false
			q.w.Header().Set("Content-Type", "application/json")
			q.w.Header().Set("Cache-Control", "no-cache")
			q.w.WriteHeader(http.StatusOK)
		}
		line := b.JSON
		if len(line) == 0 {
			line = []byte("{}")
		}
		if q.write(line) != nil || q.flushed([]byte("\n")) != nil || b.Err != "" {
			return nil, errDone
		}
		passed(len(b.JSON))
	}
}

// jwks returns the public signing keys as a JSON Web Key Set: RFC 8037 for Ed25519 keys, RFC 7518 for RSA keys.
func (s *Server) jwks(q *request) (any, error) {
	out, err := call(q, &msg.SigningKeys, q.status())
	if err != nil {
		return nil, err
	}
	keys := []map[string]string{}
	for _, k := range out.Keys {
		public := base64.RawURLEncoding.EncodeToString(k.Public)
		key := map[string]string{"kty": "OKP", "crv": "Ed25519", "x": public}
		if k.Algorithm == model.SigningRS256 {
			key = map[string]string{"kty": "RSA", "n": public, "e": "AQAB"}
		}
		maps.Copy(key, map[string]string{"use": "sig", "alg": k.Algorithm, "kid": k.KeyID})
		keys = append(keys, key)
	}
	q.w.Header().Set("Cache-Control", "public, max-age=300")
	return map[string]any{"keys": keys}, nil
}

// Member is a gossip member, with the protocol versions that clients of serf expect.
type Member struct {
	Name   string
	Addr   string
	Port   int
	Tags   map[string]string
	Status string
	ProtocolMin, ProtocolMax, ProtocolCur,
	DelegateMin, DelegateMax, DelegateCur uint8
}

// MemberOf is a member in the shape of the API.
func MemberOf(m *msg.Member) Member {
	return Member{
		Name: m.Name, Addr: m.Addr, Port: m.Port, Tags: m.Tags, Status: m.Status,
		ProtocolMin: 1, ProtocolMax: 5, ProtocolCur: 2, DelegateMin: 2, DelegateMax: 5, DelegateCur: 4,
	}
}
