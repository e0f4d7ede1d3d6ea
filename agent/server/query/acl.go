package query

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/listfilter"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

var errManagement = model.Errorf(model.CodeDenied, "Permission denied: this needs a management token")

// aclRead reads ACL objects. Management tokens see everything, other callers see their own token, roles and
// policies, and everybody may list the auth methods.
func (q *Queries) aclRead(ctx context.Context, r *msg.ACLQuery) (*msg.ACLRowsResponse, error) {
	name := state.ACLTable(r.Noun)
	if name == "" || r.Noun == acl.OneTimeTokens {
		return nil, fsm.ACLNotFound(r.Noun)
	}
	return run(ctx, q, &r.QueryOptions, table(name),
		func(snap *state.Snapshot) (res result[msg.ACLRowsResponse], err error) {
			if snap.ACLSettings() == nil {
				return res, fsm.ErrNoACL
			}
			v := aclView{snap: snap, who: rpc.PrincipalOf(ctx), token: anonymousToken}
			if v.who.Kind == acl.KindToken {
				if v.token = snap.ACLToken(v.who.ID); v.token == nil { // deleted while the query waited
					return res, model.Errorf(model.CodeDenied, "%s not found", errtext.Token)
				}
			}
			res.resp, res.index = &msg.ACLRowsResponse{}, snap.TableIndex(name)
			if r.Key != "" || r.RoleName != "" || r.Self && r.Noun == acl.Tokens {
				res.resp.Rows, err = v.one(r)
				q.reveal(ctx, res.resp.Rows, r.AuthToken)
			} else {
				res.resp.Rows, res.next, err = v.list(r)
			}
			return res, err
		})
}

// permissions tells a caller what it may do.
func (q *Queries) permissions(ctx context.Context, r *msg.PermissionsQuery) (*msg.PermissionsResponse, error) {
	snap, _ := q.snapshot(&msg.QueryOptions{Stale: true})
	var namespaces []string
	for ns := range snap.Namespaces(state.Range{}) {
		namespaces = append(namespaces, ns.Name)
	}
	who := rpc.PrincipalOf(ctx)
	resp := &msg.PermissionsResponse{Permissions: who.Permissions(namespaces)}
	if w := r.Task; w != nil {
		if err := rpc.Can(acl.Namespace, acl.ReadJob).Check(who, w.Namespace); err != nil {
			return nil, err
		}
		job := snap.Job(w.Namespace, w.JobID)
		if job == nil {
			return nil, model.Errorf(model.CodeNotFound, "job %.100q not found in the namespace %.100q", w.JobID, w.Namespace)
		}
		who = identity.Of(snap, &model.Allocation{Namespace: job.Namespace, JobID: job.ID, Job: job, TaskGroup: w.Group}, w.Task)
		resp.Permissions = &acl.Permissions{Enabled: resp.Permissions.Enabled}
	}
	if r.Path != "" {
		resp.Permissions.Variable = who.VariableCapabilities(r.RequestNamespace(), r.Path)
	}
	if r.Volume != "" {
		resp.Permissions.HostVolume = who.HostVolumeCapabilities(r.Volume)
	}
	q.fill(&resp.QueryMeta, snap.Index(), "")
	return resp, nil
}

// reveal decrypts the secrets of the tokens in rows. If the encryption key is lost, only the caller's own secret can be filled in.
func (q *Queries) reveal(ctx context.Context, rows []acl.Row, own string) {
	for i, row := range rows {
		switch {
		case row.Token == nil:
		case row.Token.Digest == acl.Digest(own):
			row.Token.SecretID = own // safe: aclView.current made a copy
		default:
			rows[i], _ = q.cfg.Secrets.OpenRow(ctx, row) // error ignored: the leader already logs a missing encryption key
		}
	}
}

var anonymousToken = &acl.Token{AccessorID: acl.Anonymous, Name: "Anonymous Token", Type: acl.TokenClient, Policies: []string{acl.Anonymous}}

// aclView is access control as one caller sees it.
type aclView struct {
	snap  *state.Snapshot
	who   *acl.Principal
	token *acl.Token
}

// owns reports whether a row is the caller's token, or one of its roles or policies.
func (v aclView) owns(r acl.Row) bool {
	switch {
	case v.who.Workload != nil:
		return r.Policy != nil && r.Policy.JobACL.Covers(*v.who.Workload)
	case r.Token != nil:
		return r.Token == v.token
	case r.Policy != nil && slices.Contains(v.token.Policies, r.Policy.Name):
		return true
	}
	return slices.ContainsFunc(v.token.Roles, func(link *acl.RoleLink) bool {
		role := v.snap.ACLRole(link.ID)
		return role != nil && (role == r.Role ||
			r.Policy != nil && slices.ContainsFunc(role.Policies, func(p *acl.PolicyLink) bool { return p.Name == r.Policy.Name }))
	})
}

// current updates the role names in a token to the roles' current names, and leaves out roles that were deleted. In a policy, it sets Former.
func (v aclView) current(r acl.Row) acl.Row {
	if r.Policy != nil {
		p := *r.Policy
		for _, rule := range seq.Select(p.Parsed, v.snap.IsFormer) {
			p.Former = append(p.Former, rule.Name)
		}
		p.Former = slices.Compact(slices.Sorted(slices.Values(p.Former)))
		return acl.Row{Policy: &p}
	}
	if r.Token == nil {
		return r
	}
	t := *r.Token
	t.Roles = nil
	for _, link := range r.Token.Roles {
		if role := v.snap.ACLRole(link.ID); role != nil {
			t.Roles = append(t.Roles, &acl.RoleLink{ID: role.ID, Name: role.Name})
		}
	}
	return acl.Row{Token: &t}
}

func (v aclView) one(r *msg.ACLQuery) ([]acl.Row, error) {
	row := v.snap.ACLRow(r.Noun, r.Key)
	switch {
	case r.Self && v.who.Workload != nil:
		return nil, nil
	case r.Self:
		row = acl.Row{Token: v.token}
	case r.RoleName != "":
		row = acl.Row{Role: v.snap.ACLRoleNamed(r.RoleName)}
	}
	switch {
	case !v.who.Management && !v.owns(row):
		return nil, errManagement
	case row == acl.Row{}:
		return nil, nil
	case row.Token != nil:
		return []acl.Row{v.current(row)}, nil
	}
	return []acl.Row{v.current(row).Public()}, nil
}

func (v aclView) list(r *msg.ACLQuery) (rows []acl.Row, next string, err error) {
	all := v.who.Management && !r.Self || r.Noun == acl.AuthMethods
	if !all && r.Noun != acl.Policies && r.Noun != acl.Roles {
		return nil, "", errManagement
	}
	filter, err := listfilter.New(r.Filter)
	if err != nil {
		return nil, "", err
	}
	for row := range v.snap.ACLRows(r.Noun, state.Range{Prefix: r.Prefix, From: state.Key{ID: r.NextToken}, Reverse: r.Reverse}) {
		if !all && !v.owns(row) || r.GlobalOnly && row.Token != nil && !row.Token.Global {
			continue
		}
		row = v.current(row).Stub() // strip secrets first, or the filter could be used to guess them
		matches, err := filter.Matches(row.Head().Value)
		if err != nil {
			return nil, "", err
		}
		if !matches {
			continue
		}
		if r.PerPage > 0 && len(rows) == r.PerPage {
			return rows, *row.Head().Key, nil
		}
		rows = append(rows, row)
	}
	return rows, "", nil
}
