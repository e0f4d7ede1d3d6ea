package httpapi

import (
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// aclRoutes returns the routes for access control.
func (s *Server) aclRoutes() []Route {
	all := []Route{
		put("/v1/acl/bootstrap", "Make the first management token; `enable=true` also turns access control on.", bootstrapACL),
		get("/v1/acl/token/self", "Read the caller's token.", ownToken),
		get("/v1/acl/permissions", "List what the caller may do, also with the `variable` at a path or the host `volume` of a name. "+
			"With `job_namespace`, `job`, `group` and `task`, list only what that task may do with the variable.", ownPermissions).unpaged(),
		get("/v1/acl/policy/self", "List the caller's policies.", func(q *request) (any, error) {
			return q.listACL(msg.ACLQuery{Noun: acl.Policies, Self: true})
		}),
		get("/v1/acl/role/name/{name}", "Read a role by its name.", func(q *request) (any, error) {
			return q.getACL(msg.ACLQuery{Noun: acl.Roles, RoleName: q.r.PathValue("name")})
		}),
		put("/v1/acl/token/onetime", "Make a one-time token for the caller's token.", makeOneTime),
		put("/v1/acl/token/onetime/exchange", "Exchange a one-time token.", exchangeOneTime),
		put("/v1/acl/invitation/{id}", "Make a one-time token, valid for a week, for somebody else's token.", invite),
	}
	for _, part := range [][]Route{
		loginRoutes(),
		aclNoun[acl.Policy](), aclNoun[acl.Role](), aclNoun[acl.Token](), aclNoun[acl.AuthMethod](), aclNoun[acl.BindingRule](),
	} {
		all = append(all, part...)
	}
	return all
}

// aclNoun returns the list, create, read, update and delete routes for one type of ACL object.
func aclNoun[T any]() []Route {
	noun := acl.RowOf(new(T)).Head().Noun
	list := func(q *request) (any, error) { return q.listACL(msg.ACLQuery{Noun: noun}) }
	read := func(q *request) (any, error) { return q.getACL(msg.ACLQuery{Noun: noun, Key: q.r.PathValue("id")}) }
	write := func(q *request) (any, error) { return q.putACL(acl.RowOf(new(T))) }
	remove := func(q *request) (any, error) { return q.deleteACL(noun) }
	name := string(noun)
	return []Route{
		get("/v1/acl/"+noun.Plural(), "List "+noun.Plural()+".", list).paged(),
		put("/v1/acl/"+name, "Create one "+name+".", write),
		get("/v1/acl/"+name+"/{id}", "Read, write or delete one "+name+".", read).with(http.MethodPut, write).with(http.MethodDelete, remove),
	}
}

func (q *request) listACL(r msg.ACLQuery) (rows []any, err error) {
	r.QueryOptions = q.query
	if r.GlobalOnly, err = q.flag("global"); err != nil {
		return nil, err
	}
	out, err := call(q, &msg.ACLRead, &r)
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	for _, row := range out.Rows {
		rows = append(rows, row.Head().Value)
	}
	return orEmpty(rows), nil
}

func (q *request) getACL(r msg.ACLQuery) (any, error) {
	rows, err := q.listACL(r)
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "ACL %s not found", r.Noun)
	}
	return rows[0], nil
}

// ownToken returns the caller's own token. While access control is off, it returns a token that may do everything.
func ownToken(q *request) (any, error) {
	token, err := q.getACL(msg.ACLQuery{Noun: acl.Tokens, Self: true})
	if errtext.ACLDisabled.Begins(err) {
		q.meta(msg.QueryMeta{KnownLeader: true})
		return &acl.Token{Name: "Bootstrap Token", Type: acl.TokenManagement, Global: true}, nil
	}
	return token, err
}

func ownPermissions(q *request) (any, error) {
	in := &msg.PermissionsQuery{QueryOptions: q.query, Path: q.param("variable"), Volume: q.param("volume")}
	if job := q.param("job"); job != "" {
		in.Task = &acl.Workload{Namespace: q.param("job_namespace"), JobID: job, Group: q.param("group"), Task: q.param("task")}
	}
	out, err := callRead(q, &msg.ACLPermissions, in)
	if err != nil {
		return nil, err
	}
	p := out.Permissions
	for _, list := range []*[]acl.Capability{&p.Variable, &p.HostVolume, &p.Node, &p.Agent, &p.Operator, &p.Quota, &p.Plugin} {
		*list = orEmpty(*list)
	}
	return p, nil
}

func (q *request) putACL(row acl.Row) (any, error) {
	head := row.Head()
	raw, err := q.textBody(MaxBodyBytes)
	if err == nil && len(raw) > 0 { // for an empty body, the servers report the missing fields
		err = decode(raw, head.Value)
	}
	if err == nil && q.r.PathValue("id") != "" {
		*head.Key, err = q.pathID("ACL "+string(head.Noun), *head.Key)
	}
	if err != nil {
		return nil, err
	}
	return q.writtenACL(call(q, &msg.ACLPut, &msg.ACLPutRequest{WriteOptions: q.writeOptions(), Row: row}))
}

func (q *request) writtenACL(out *msg.ACLRowResponse, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return out.Row.Head().Value, nil
}

func (q *request) deleteACL(noun acl.Noun) (any, error) {
	out, err := call(q, &msg.ACLDelete, &msg.ACLDeleteRequest{WriteOptions: q.writeOptions(), Noun: noun, Key: q.r.PathValue("id")})
	if noun == acl.Policies && model.CodeOf(err) == model.CodeNotFound && !q.strict() {
		return q.written(&msg.WriteMeta{Index: 1}, nil)
	}
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	if len(out.Remnants) == 0 {
		return nil, nil
	}
	return struct{ Remnants []acl.Remnant }{out.Remnants}, nil
}

func bootstrapACL(q *request) (any, error) {
	var in struct{ BootstrapSecret string }
	enable, err := q.flag("enable")
	if err == nil {
		err = q.body(&in, true)
	}
	if err != nil {
		return nil, err
	}
	return q.writtenACL(call(q, &msg.ACLBootstrap,
		&msg.ACLSecretRequest{WriteOptions: q.writeOptions(), Secret: in.BootstrapSecret, Enable: enable}))
}

func makeOneTime(q *request) (any, error) {
	once, err := q.writtenACL(call(q, &msg.ACLOneTime, &msg.ACLSecretRequest{WriteOptions: q.writeOptions()}))
	return map[string]any{"OneTimeToken": once}, err
}

func invite(q *request) (any, error) {
	return q.writtenACL(call(q, &msg.ACLInvite, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id")}))
}

func exchangeOneTime(q *request) (any, error) {
	var in struct{ OneTimeSecretID string }
	if err := q.body(&in, false); err != nil {
		return nil, err
	}
	token, err := q.writtenACL(call(q, &msg.ACLExchange,
		&msg.ACLSecretRequest{WriteOptions: q.writeOptions(), Secret: in.OneTimeSecretID}))
	return map[string]any{"Token": token}, err
}

func loginRoutes() []Route {
	return []Route{
		put("/v1/acl/login", "Exchange a JWT for a token.", func(q *request) (any, error) { return q.writtenACL(loginStep(q, msg.ACLLogin)) }),
		put("/v1/acl/oidc/auth-url", "Begin a login by browser.", func(q *request) (any, error) {
			q.index(1) // clients expect an index header on every PUT
			return loginStep(q, msg.ACLAuthURL)
		}),
		put("/v1/acl/oidc/complete-auth", "End a login by browser.", func(q *request) (any, error) { return q.writtenACL(loginStep(q, msg.ACLCompleteAuth)) }),
	}
}

func loginStep[Resp any](q *request, m rpc.Method[msg.ACLLoginRequest, Resp]) (*Resp, error) {
	r := &msg.ACLLoginRequest{WriteOptions: q.writeOptions()}
	if err := q.body(&r.Login, false); err != nil {
		return nil, err
	}
	return call(q, &m, r)
}
