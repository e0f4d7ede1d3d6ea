package main

import (
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"strings"
)

// declaration holds the facts about an operation that cannot be inferred from its handler's source. Types are written as in package httpapi.
type declaration struct {
	// inner names the function that does the work, if the route has a wrapper around it.
	inner        string
	body, answer string
	rawBody      string // the media type of a body that is not JSON
	nullable     bool
	flags, texts string // further query parameters, separated by blanks
}

const (
	// none marks a route without a response body, and stream a route whose response is not a single JSON value.
	none   = "none"
	stream = "stream"

	publicAlloc = "struct{ *model.Allocation; Resources, SharedResources model.Resources; TaskResources map[string]model.Resources }"
	publicNode  = "struct{ *model.Node; SecretID string; Resources, Reserved model.Resources }"
	archive     = "application/octet-stream"
)

// declarations is keyed by method and path. A missing declaration is an error if the operation needs one. A test compares real
// responses with the generated description.
func declarations() map[string]declaration {
	all := map[string]declaration{
		"GET /v1/allocation/{id}":        {answer: publicAlloc},
		"GET /v1/node/{id}":              {answer: publicNode},
		"GET /v1/node/{id}/allocations":  {answer: "[]" + publicAlloc},
		"GET /v1/job/{id}/deployment":    {nullable: true},
		"GET /v1/operator/reboot-window": {nullable: true},
		"GET /v1/job/{id}/versions":      {texts: "diff_tag diff_version"},
		"GET /v1/event/stream":           {texts: "index"},
		"PUT /v1/jobs/parse":             {answer: "model.Job"},
		"PUT /v1/var/{path...}":          {flags: "lock-acquire lock-renew lock-release"},
		"GET /v1/quota/usage/{name}":     {answer: "tenancy.Usage"},
		"GET /v1/volumes/claims":         {answer: "[]struct{}"},
		"GET /v1/agent/pprof/{name}":     {texts: "seconds debug"},
		"PUT /v1/whatif": {body: "struct{ Add []insight.Addition; Jobs []model.Job; Scale []insight.Scaling; Stop []model.NamespacedID; " +
			"Drain []insight.Draining; Lose []insight.Selection; Horizon time.Duration }"},

		"PUT /v1/network/policy/{name...}": {body: "policy.Policy"},

		"PUT /v1/apply":         {answer: "api.ApplyResult"},
		"PUT /v1/apply/convert": {answer: "api.ApplyResult"},
		"PUT /v1/apply/plan":    {answer: "api.ApplyResult"},

		"PUT /v1/acl/bootstrap":              {answer: "acl.Token"},
		"PUT /v1/acl/login":                  {answer: "acl.Token"},
		"PUT /v1/acl/oidc/complete-auth":     {answer: "acl.Token"},
		"PUT /v1/acl/token/onetime":          {answer: "struct{ OneTimeToken acl.OneTimeToken }"},
		"PUT /v1/acl/token/onetime/exchange": {answer: "struct{ Token acl.Token }"},
		"PUT /v1/acl/invitation/{id}":        {answer: "acl.OneTimeToken"},
		"GET /v1/acl/token/self":             {answer: "acl.Token"},
		"GET /v1/acl/policy/self":            {answer: "[]acl.Policy"},
		"GET /v1/acl/role/name/{name}":       {answer: "acl.Role"},

		"PUT /v1/agent/doctor":                    {inner: "doctor"},
		"PUT /v1/agent/force-leave":               {inner: "forceLeave"},
		"PUT /v1/agent/join":                      {inner: "join"},
		"PUT /v1/agent/leave":                     {inner: "leave"},
		"GET /v1/agent/monitor":                   {inner: "monitor"},
		"PUT /v1/agent/reload":                    {answer: "struct{}"},
		"PUT /v1/agent/schedulers/config":         {inner: "setSchedulers"},
		"PUT /v1/agent/servers":                   {inner: "setServers"},
		"GET /v1/client/allocation/{alloc}/gc":    {inner: "allocGC"},
		"GET /v1/client/gc":                       {inner: "nodeGC"},
		"PUT /v1/client/images/inspect":           {nullable: true},
		"PUT /v1/client/allocation/{alloc}/build": {rawBody: archive},
		"PUT /v1/app/{name}/git/hook":             {body: "map[string]any"},
		"PUT /v1/client/images/load":              {rawBody: archive},
		"PUT /v1/client/images/pull":              {answer: stream},
		"PUT /v1/volume/host/{id}/archive":        {rawBody: archive},
		"GET /v1/metrics":                         {answer: stream},

		"PUT /v1/operator/autopilot/configuration": {body: "api.AutopilotConfiguration"},
		"GET /v1/operator/certificates":            {answer: "[]join.Agent"},
		"DELETE /v1/operator/certificate/{id}":     {answer: none},
		"GET /v1/operator/join-tokens":             {answer: "[]join.Token"},
		"DELETE /v1/operator/join-token/{id}":      {answer: none},
		"PUT /v1/operator/snapshot":                {rawBody: archive},
		"PUT /v1/operator/snapshot/plan":           {rawBody: archive},
		"PUT /v1/operator/snapshot/take":           {rawBody: archive},
		"PUT /v1/operator/snapshot/verify":         {rawBody: archive},
	}
	declareResources(all)
	return all
}

// declareResources adds the API operations of the resource types that share generic handlers.
func declareResources(all map[string]declaration) {
	for _, n := range [][3]string{
		{"/v1/node/pool", "/v1/node/pools", "model.NodePool"}, {"/v1/namespace", "/v1/namespace", "tenancy.Namespace"},
		{"/v1/quota", "/v1/quota", "tenancy.Quota"},
	} {
		all["GET "+n[0]+"/{name}"] = declaration{answer: n[2]}
		all["PUT "+n[0]+"/{name}"] = declaration{body: n[2]}
		all["PUT "+n[1]] = declaration{body: n[2]}
	}
	for _, n := range [][3]string{
		{"policy", "policies", "acl.Policy"}, {"role", "roles", "acl.Role"}, {"token", "tokens", "acl.Token"},
		{"auth-method", "auth-methods", "acl.AuthMethod"}, {"binding-rule", "binding-rules", "acl.BindingRule"},
	} {
		all["GET /v1/acl/"+n[1]] = declaration{answer: "[]" + n[2]}
		all["GET /v1/acl/"+n[0]+"/{id}"] = declaration{answer: n[2]}
		all["PUT /v1/acl/"+n[0]+"/{id}"] = declaration{body: n[2], answer: n[2]}
		all["PUT /v1/acl/"+n[0]] = declaration{body: n[2], answer: n[2]}
	}
}

// declare adds hand-written details to an operation, such as "GET /v1/jobs", that cannot be inferred from its handler's source.
func (s *source) declare(h *handler, operation string) (err error) {
	d := declarations()[operation]
	if d.inner != "" {
		*h = *s.read(s.bodies["(*Server)."+d.inner])
	}
	h.nullable, h.rawBody = d.nullable, d.rawBody
	for name := range strings.FieldsSeq(d.flags) {
		h.parameters[name] = "boolean"
	}
	for name := range strings.FieldsSeq(d.texts) {
		h.parameters[name] = "string"
	}
	if d.body != "" {
		h.body, err = s.eval(d.body)
	} else if h.unclearBody {
		err = errors.New("the type of its body is not known: add it to declarations")
	}
	switch {
	case err != nil:
	case d.answer == none || d.answer == stream:
		h.answers, h.writes = nil, d.answer == stream
	case d.answer != "":
		h.answers = make([]types.Type, 1)
		h.answers[0], err = s.eval(d.answer)
	case h.unclearAnswer:
		err = errors.New("the type of its answer is not known: add it to declarations")
	}
	return err
}

// eval returns the type that an expression names. It may use the packages that httpapi imports, and theirs.
func (s *source) eval(expression string) (types.Type, error) {
	scope := types.NewPackage("declared", "declared")
	for _, level := range append([]*types.Package{s.Types}, s.Types.Imports()...) {
		for _, p := range level.Imports() {
			scope.Scope().Insert(types.NewPkgName(token.NoPos, scope, p.Name(), p)) // if two packages have the same name, the first wins
		}
	}
	result, err := types.Eval(s.Fset, scope, token.NoPos, expression)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", expression, err)
	}
	return result.Type, nil
}
