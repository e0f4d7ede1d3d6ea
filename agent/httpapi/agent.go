package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
)

// Agent is the agent process as the HTTP API uses it. Package agent implements it.
type Agent interface {
	// Self is the answer of /v1/agent/self: config, member, stats.
	Self() map[string]any
	// Members are the agents of the region, as gossip has them.
	Members() []*msg.Member
	Membership
	// Reload rereads the agent's certificates.
	Reload() error
	Scheduling
	// Health returns the health of each role ("server", "client"), with the reason if it is unhealthy.
	Health() map[string]Health
	// Monitor streams log lines at or above level until ctx ends. If the reader is too slow, lines are dropped and it gets a notice.
	Monitor(ctx context.Context, level string, json bool) (<-chan []byte, error)
}

// Scheduling reads and changes a server's scheduler workers.
type Scheduling interface {
	// Schedulers returns the server's id, its number of scheduler workers and their types. It returns zero values if the agent
	// is not a server.
	Schedulers() (id string, count int, types []string)
	// SetSchedulers changes the number of workers and their types until the agent exits. A nil argument keeps that
	// setting.
	SetSchedulers(count *int, types []string) error
}

// Membership adds agents to the region and removes them.
type Membership interface {
	// Join contacts agents of this region or, if wan is true, servers of other regions. It returns how many answered.
	Join(ctx context.Context, addrs []string, wan bool) (int, error)
	// ForceLeave marks a failed member as left and, if prune is true, removes it from this agent's list. A live
	// member is an error if strict is set; otherwise it counts as left if it fails within a minute.
	ForceLeave(name string, prune, strict bool) error
	// Leave leaves for good and then ends the agent.
	Leave(ctx context.Context) error
	// Servers are the RPC addresses of the known servers.
	Servers() []string
}

// Health of one role.
type Health struct {
	OK      bool   `json:"ok"`
	Message string `json:"message"`
	// Warning describes a problem that does not keep the agent from working.
	Warning string `json:"warning,omitempty"`
	// Pending describes the step of startup that has not finished yet.
	Pending string `json:"pending,omitempty"`
}

func (s *Server) agentRoutes() []Route {
	members := get("/v1/agent/members", "List the region's agents, and the servers of all other regions.", s.members).needs(msg.StatusMembers.Needs)
	return append(ofAgent(
		get("/v1/agent/self", "Describe this agent.", func(*request) (any, error) { return s.cfg.Agent.Self(), nil }),
		get("/v1/agent/servers", "List the servers this agent knows, or set them.", func(*request) (any, error) { return orEmpty(s.cfg.Agent.Servers()), nil }).
			with(http.MethodPut, own(s.setServers)),
		get("/v1/agent/health", "Tell whether this agent works.", s.health).needs(rpc.Public),
		get("/v1/agent/host", "Describe this agent's machine.", s.host),
		get("/v1/agent/program", "Tell the digest and architecture of this agent's binary.", describeProgram),
		stream("/v1/agent/program/{sha256}", "Download this agent's binary, if it has that digest.", sendProgram).needs(rpc.Public),
		stream("/v1/agent/monitor", "Follow this agent's log.", own(s.monitor)),
		put("/v1/agent/join", "Join other agents.", own(s.join)),
		put("/v1/agent/force-leave", "Make a failed member count as left.", own(s.forceLeave)),
		put("/v1/agent/reload", "Read this agent's certificates anew.", own(func(*request) (any, error) { return struct{}{}, s.cfg.Agent.Reload() })),
		put("/v1/agent/doctor", "Check this agent's machine, and the ports and clocks between it and other agents.", own(s.doctor)),
		put("/v1/agent/leave", "Leave the region for good and end this agent.", own(s.leave)),
		get("/v1/agent/schedulers", "List this server's schedulers.", s.schedulers),
		get("/v1/agent/schedulers/config", "Read or change the number and types of this server's schedulers.", s.schedulersConfig).
			with(http.MethodPut, own(s.setSchedulers)),
		stream("/v1/metrics", "Read this agent's metrics.", s.metrics),
	), members)
}

func (s *Server) doctor(q *request) (any, error) {
	if s.cfg.Doctor == nil {
		return nil, model.Errorf(model.CodeUnavailable, "this agent runs no checks")
	}
	return s.cfg.Doctor(q.r.Context(), q.writeOptions()), nil
}

// membersPatience is the timeout for asking a server about other regions. An agent can list its own region's
// members without a server.
const membersPatience = 2 * time.Second

func (s *Server) members(q *request) (any, error) {
	reply := struct {
		ServerName, ServerRegion, ServerDC string
		Members                            []Member
	}{ServerRegion: s.cfg.Region, Members: []Member{}}
	var list []*msg.Member
	ctx, cancel := context.WithTimeout(q.r.Context(), membersPatience)
	defer cancel()
	out, err := msg.StatusMembers.Call(ctx, q.servers(), q.status())
	switch {
	case q.foreign() && err != nil:
		return nil, err
	case q.foreign():
		list = out.Members
		reply.ServerRegion = q.query.Region
	default:
		list = s.cfg.Agent.Members()
		if err != nil {
			s.cfg.Logger.Debug("the servers of other regions are not known", "error", err)
			break
		}
		list = append(list, slices.DeleteFunc(out.Members, func(m *msg.Member) bool { return m.Region() == s.cfg.Region })...)
	}
	for _, m := range list {
		reply.Members = append(reply.Members, MemberOf(m))
	}
	return reply, nil
}

func (s *Server) health(q *request) (any, error) {
	all := s.cfg.Agent.Health()
	want := q.param("type")
	out := map[string]Health{}
	healthy := true
	for role, h := range all {
		if want == "" || want == role {
			out[role] = h
			healthy = healthy && h.OK
		}
	}
	if want != "" && len(out) == 0 {
		return nil, bad("this agent has no role %q", want)
	}
	if !healthy {
		text, err := json.Marshal(out)
		if err != nil {
			return nil, err
		}
		return nil, &statusError{http.StatusInternalServerError, string(text)}
	}
	return out, nil
}

func (s *Server) join(q *request) (any, error) {
	addrs := q.r.URL.Query()["address"]
	if len(addrs) == 0 {
		return nil, bad("missing address to join")
	}
	wan, err := q.flag("wan")
	if err != nil {
		return nil, err
	}
	n, err := s.cfg.Agent.Join(q.r.Context(), addrs, wan)
	reply := map[string]any{"num_joined": n, "error": ""}
	if err != nil {
		reply["error"] = err.Error()
	}
	return reply, nil
}

// setServers makes the agent join the given server addresses. Gossip then finds the others.
func (s *Server) setServers(q *request) (any, error) {
	addrs := q.r.URL.Query()["address"]
	if len(addrs) == 0 {
		return nil, bad("missing server address")
	}
	if n, err := s.cfg.Agent.Join(q.r.Context(), addrs, false); n == 0 && err != nil {
		return nil, err
	}
	return nil, nil
}

func (s *Server) forceLeave(q *request) (any, error) {
	node := q.param("node")
	if node == "" {
		return nil, bad("missing node to force leave")
	}
	prune, err := q.flag("prune")
	if err != nil {
		return nil, err
	}
	err = s.cfg.Agent.ForceLeave(node, prune, q.strict())
	if model.CodeOf(err) == model.CodeNotFound && !q.strict() {
		return nil, nil
	}
	return nil, err
}

func (s *Server) leave(q *request) (any, error) {
	return struct{}{}, s.cfg.Agent.Leave(context.WithoutCancel(q.r.Context()))
}

// schedulers lists the scheduler workers. They are all alike, so they are identified only by number.
func (s *Server) schedulers(*request) (any, error) {
	type worker struct {
		ID     string   `json:"id"`
		Types  []string `json:"enabled_schedulers"`
		Status string   `json:"status"`
	}
	id, n, types := s.cfg.Agent.Schedulers()
	list := make([]worker, n)
	for i := range list {
		list[i] = worker{strconv.Itoa(i), types, "Started"}
	}
	return map[string]any{"server_id": id, "schedulers": list}, nil
}

func (s *Server) schedulersConfig(*request) (any, error) {
	id, n, types := s.cfg.Agent.Schedulers()
	return map[string]any{"server_id": id, "num_schedulers": n, "enabled_schedulers": orEmpty(types)}, nil
}

func (s *Server) setSchedulers(q *request) (any, error) {
	var body struct {
		Count *int     `json:"num_schedulers"`
		Types []string `json:"enabled_schedulers"`
	}
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	if body.Count != nil && *body.Count < 0 {
		return nil, bad("Invalid request") // Nomad API clients match this exact text
	}
	if body.Count == nil && body.Types == nil {
		return nil, bad("missing num_schedulers or enabled_schedulers")
	}
	if err := s.cfg.Agent.SetSchedulers(body.Count, body.Types); err != nil {
		return nil, err
	}
	return s.schedulersConfig(q)
}

// levelOfLine finds the level in a line of the text log.
var levelOfLine = lazy.Regexp(`^time=(\S+) level=(\w+)`)

func (s *Server) monitor(q *request) (any, error) {
	level := cmp.Or(q.param("log_level"), "info")
	asJSON, err := q.flag("log_json")
	if err != nil {
		return nil, err
	}
	plain, err := q.flag("plain")
	if err != nil {
		return nil, err
	}
	lines, err := s.cfg.Agent.Monitor(q.r.Context(), level, asJSON)
	if err != nil {
		return nil, err
	}
	q.startStream(plain)
	for l := range lines {
		data := l
		if !plain {
			l = levelOfLine().ReplaceAll(l, []byte("$1 [$2]")) // put the level in brackets, as Nomad API clients expect
			if data, err = json.Marshal(struct{ Data []byte }{l}); err != nil {
				return nil, errDone
			}
		}
		if q.flushed(data) != nil {
			break
		}
	}
	return nil, errDone
}
