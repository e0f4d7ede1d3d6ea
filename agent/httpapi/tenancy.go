package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// tenancyRoutes returns the routes for node pools, namespaces and quotas.
func (s *Server) tenancyRoutes() []Route {
	return []Route{
		get("/v1/node/pools", "List node pools, or create or change one.", s.listPools).paged().with(http.MethodPut, s.putPool),
		get("/v1/node/pool/{name}", "Read, change or delete a node pool.", s.getPool).
			with(http.MethodPut, s.putPool).with(http.MethodDelete, s.deletePool),
		get("/v1/namespaces", "List namespaces.", s.listNamespaces).paged(),
		put("/v1/namespace", "Create or change a namespace.", s.putNamespace),
		get("/v1/namespace/{name}", "Read, change or delete a namespace.", s.getNamespace).
			with(http.MethodPut, s.putNamespace).with(http.MethodDelete, s.deleteNamespace),
		get("/v1/quotas", "List quotas.", s.listQuotas).paged(),
		put("/v1/quota", "Create or change a quota.", s.putQuota),
		get("/v1/quota/{name}", "Read, change or delete a quota.", s.getQuota).
			with(http.MethodPut, s.putQuota).with(http.MethodDelete, s.deleteQuota),
		get("/v1/quota-usages", "List how much of quotas is in use.", s.listQuotaUsages).paged(),
		get("/v1/quota/usage/{name}", "Read how much of a quota is in use.", s.getQuotaUsage),
	}
}

// nameQuery lists the rows that begin with the name in the path, without filter or paging.
func (q *request) nameQuery() *msg.StatusRequest {
	o := q.query
	o.Prefix = q.r.PathValue("name")
	o.Filter = ""
	o.NextToken = ""
	o.PerPage = 0
	o.Reverse = false
	return &msg.StatusRequest{QueryOptions: o}
}

// namedRow picks the row that has exactly the name in the path.
func namedRow[T any](q *request, noun string, rows []*T, name func(*T) string) (any, error) {
	for _, row := range rows {
		if name(row) == q.r.PathValue("name") {
			return row, nil
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "%s not found", noun)
}

func (s *Server) listPools(q *request) (any, error) {
	out, err := callRead(q, &msg.NodePools, q.status())
	return orEmpty(out.Pools), err
}

func (s *Server) getPool(q *request) (any, error) {
	out, err := callRead(q, &msg.NodePools, q.nameQuery())
	if err != nil {
		return nil, err
	}
	return namedRow(q, "node pool", out.Pools, func(row *model.NodePool) string { return row.Name })
}

func (s *Server) listNamespaces(q *request) (any, error) {
	out, err := callRead(q, &msg.Namespaces, q.status())
	return orEmpty(out.Namespaces), err
}

func (s *Server) getNamespace(q *request) (any, error) {
	out, err := callRead(q, &msg.Namespaces, q.nameQuery())
	if err != nil {
		return nil, err
	}
	return namedRow(q, "Namespace", out.Namespaces, func(row *tenancy.Namespace) string { return row.Name })
}

func (s *Server) listQuotas(q *request) (any, error) {
	out, err := callRead(q, &msg.Quotas, q.status())
	return orEmpty(out.Quotas), err
}

func (s *Server) getQuota(q *request) (any, error) {
	out, err := callRead(q, &msg.Quotas, q.nameQuery())
	if err != nil {
		return nil, err
	}
	return namedRow(q, "quota", out.Quotas, func(row *tenancy.Quota) string { return row.Name })
}

func (s *Server) listQuotaUsages(q *request) (any, error) {
	out, err := callRead(q, &msg.QuotaUsages, q.status())
	return orEmpty(out.Usages), err
}

func (s *Server) getQuotaUsage(q *request) (any, error) {
	out, err := callRead(q, &msg.QuotaUsages, q.nameQuery())
	if err != nil {
		return nil, err
	}
	return namedRow(q, "quota", out.Usages, func(row *tenancy.Usage) string { return row.Name })
}

// written builds the response to a write.
func (q *request) written(out *msg.WriteMeta, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return nil, nil
}

// namedBody decodes the body into v. name points to its name field, which defaults to the name
// in the path and must not contradict it.
func (q *request) namedBody(v any, name *string) error {
	raw, err := q.rawBody(MaxBodyBytes)
	if err == nil {
		err = decode(raw, v)
	}
	if err != nil {
		return err
	}
	inPath := q.r.PathValue("name")
	if *name == "" {
		*name = inPath
	}
	if inPath != "" && inPath != *name {
		return model.Errorf(model.CodeInvalid, "the name in the request path, %q, is not that of the body, %q", inPath, *name)
	}
	return nil
}

func (s *Server) putPool(q *request) (any, error) {
	p := &model.NodePool{}
	if err := q.namedBody(p, &p.Name); err != nil {
		return nil, err
	}
	return q.written(call(q, &msg.NodePoolUpsert, &msg.NodePoolUpsertRequest{WriteOptions: q.writeOptions(), Pool: p}))
}

func (s *Server) putNamespace(q *request) (any, error) {
	n := &tenancy.Namespace{}
	if err := q.namedBody(n, &n.Name); err != nil {
		return nil, err
	}
	dropRules, err := q.flag("drop_rules")
	if err != nil {
		return nil, err
	}
	dropContainerRules, err := q.flag("drop_container_rules")
	if err != nil {
		return nil, err
	}
	r := &msg.NamespaceUpsertRequest{WriteOptions: q.writeOptions(), Tenant: n, DropRules: dropRules, DropContainerRules: dropContainerRules}
	return q.written(call(q, &msg.NamespaceUpsert, r))
}

func (s *Server) putQuota(q *request) (any, error) {
	quota := &tenancy.Quota{}
	if err := q.namedBody(quota, &quota.Name); err != nil {
		return nil, err
	}
	dropLimits, err := q.flag("drop_limits")
	if err != nil {
		return nil, err
	}
	r := &msg.QuotaUpsertRequest{WriteOptions: q.writeOptions(), Quota: quota, DropLimits: dropLimits}
	return q.written(call(q, &msg.QuotaUpsert, r))
}

func (q *request) nameRequest() *msg.NameRequest {
	return &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("name")}
}

func (s *Server) deletePool(q *request) (any, error) {
	return q.written(call(q, &msg.NodePoolDelete, q.nameRequest()))
}

func (s *Server) deleteNamespace(q *request) (any, error) {
	forever, err := q.flag("forever")
	if err != nil {
		return nil, err
	}
	r := q.nameRequest()
	r.Forever = forever
	return q.written(call(q, &msg.NamespaceDelete, r))
}

func (s *Server) deleteQuota(q *request) (any, error) {
	return q.written(call(q, &msg.QuotaDelete, q.nameRequest()))
}

// decode reads a JSON object into the struct that v points to. It refuses unknown fields unless they are empty, so that users
// do not rely on a rule that is silently ignored.
func decode(raw []byte, v any) error {
	if len(bytes.TrimSpace(raw)) == 0 {
		return model.Errorf(model.CodeInvalid, "Request body is empty")
	}
	if err := json.Unmarshal(raw, v); err != nil {
		return model.Errorf(model.CodeInvalid, "%v", err)
	}
	var tree any
	if err := json.Unmarshal(raw, &tree); err != nil {
		return model.Errorf(model.CodeInvalid, "%v", err)
	}
	unknown := strangers(tree, reflect.TypeOf(v), "")
	if len(unknown) == 0 {
		return nil
	}
	slices.Sort(unknown)
	return model.Errorf(model.CodeInvalid, "not supported by this version: %s: delete it", strings.Join(unknown, ", "))
}

// strangers returns the paths of the non-empty fields in v that type t lacks.
func strangers(v any, t reflect.Type, path string) []string {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	var out []string
	switch v := v.(type) {
	case []any:
		if t.Kind() == reflect.Slice {
			for i, e := range v {
				out = append(out, strangers(e, t.Elem(), fmt.Sprintf("%s[%d]", path, i))...)
			}
		}
	case map[string]any:
		if t.Kind() != reflect.Struct {
			return nil // a map may have any keys
		}
		for key, e := range v {
			at := strings.TrimPrefix(path+"."+key, ".")
			f, ok := t.FieldByNameFunc(func(name string) bool { return strings.EqualFold(name, key) })
			if ok {
				out = append(out, strangers(e, f.Type, at)...)
			} else if says(e) {
				out = append(out, at)
			}
		}
	}
	return out
}

// says tells whether a JSON value contains anything but zero values.
func says(v any) bool {
	switch v := v.(type) {
	case nil:
		return false
	case bool:
		return v
	case float64:
		return v != 0
	case string:
		return v != ""
	case []any:
		return slices.ContainsFunc(v, says)
	case map[string]any:
		for _, e := range v {
			if says(e) {
				return true
			}
		}
	}
	return false
}
