// Openapi writes the OpenAPI description of the HTTP API.
//
// Paths, methods and summaries come from the route table. Parameters, bodies and answers are read from the source of each
// route's handler, with the types that the compiler sees. So handlers need no annotations that could become wrong, and
// agents carry nothing but the finished file. declared.go has what the source does not show.
//
//	go generate ./internal/tools/openapi
package main

//go:generate go run . ../../../website/docs/openapi.json

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/types"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/api"
)

// object is a JSON object.
type object = map[string]any

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: openapi FILE")
		os.Exit(1)
	}
	text, err := describe()
	if err == nil {
		err = os.WriteFile(os.Args[1], text, 0o644)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

const introduction = "Every agent serves every route. POST does the same as PUT. " +
	"Fields of a request may be left out, and answers may gain fields and values. " +
	"Times and durations that are integers count nanoseconds. The manual's page on permissions lists what each route needs."

// describe returns the whole description.
func describe() ([]byte, error) {
	src, err := loadSource()
	if err != nil {
		return nil, err
	}
	job, err := src.eval("model.Job")
	if err != nil {
		return nil, err
	}
	d := &description{source: src, schemas: &schemas{named: object{}, origins: map[string]string{}, model: job.(*types.Named).Obj().Pkg().Scope()}}
	paths := object{}
	for _, r := range httpapi.New(httpapi.Config{}).Routes() {
		item := object{}
		for _, method := range describedMethods(r) {
			if item[strings.ToLower(method)], err = d.operation(r, method); err != nil {
				return nil, fmt.Errorf("%s %s: %w", method, r.Path, err)
			}
		}
		if names := pathParameter.FindAllStringSubmatch(r.Path, -1); names != nil {
			item["parameters"] = pathParameters(names)
		}
		paths[strings.ReplaceAll(r.Path, "...}", "}")] = item
	}
	d.schemas.makeOptional(d.requests, map[string]bool{})
	var out bytes.Buffer
	err = write(&out, "", object{
		"openapi": "3.1.0",
		"info":    object{"title": "Steppe", "version": "1", "description": introduction},
		"servers": []object{{"url": "/", "description": "The agent that serves this file."},
			{"url": api.DefaultAddress, "description": "The agent on this machine."}},
		"security": []object{{"token": []string{}}, {"bearer": []string{}}, {}},
		"paths":    paths,
		"components": object{
			"schemas": d.schemas.named, "parameters": sharedParameters(), "responses": object{"Error": errorResponse},
			"headers": object{
				"Index":     object{"description": "The index of the last change, for a blocking query.", "schema": object{"type": "integer"}},
				"NextToken": object{"description": "The next_token of the next page, if there is one.", "schema": object{"type": "string"}},
			},
			"securitySchemes": object{
				"token":  object{"type": "apiKey", "in": "header", "name": "X-Nomad-Token", "description": "The secret of a token, if access control is on."},
				"bearer": object{"type": "http", "scheme": "bearer", "description": "The same secret."},
			},
		},
	})
	return append(out.Bytes(), '\n'), err
}

// describedMethods leaves out POST, which does the same as PUT, so that a generated client has each call once.
func describedMethods(r httpapi.Route) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Methods)), func(method string) bool { return method == http.MethodPost })
}

// write puts each operation and each schema on a line of its own, which keeps the file small and its changes readable.
func write(out *bytes.Buffer, indent string, v any) error {
	const deepest = 3
	o, ok := v.(object)
	if !ok || len(indent) == deepest {
		text, err := json.Marshal(v)
		out.Write(text)
		return err
	}
	separator := "{"
	for _, key := range slices.Sorted(maps.Keys(o)) {
		fmt.Fprintf(out, "%s\n%s\t%q: ", separator, indent, key)
		if err := write(out, indent+"\t", o[key]); err != nil {
			return err
		}
		separator = ","
	}
	out.WriteString("\n" + indent + "}")
	return nil
}

var errorResponse = object{
	"description": "An error: 400 invalid, 403 denied, 404 not found, 409 conflict, 413 too large, " +
		"429 too many requests, 501 not supported, and 500 for the rest. " +
		"Some routes of Nomad answer 500 for invalid and conflicting writes too, so go by the header.",
	"headers": object{api.CodeHeader: object{"schema": object{
		"type": "string", "enum": []string{"invalid", "not_found", "conflict", "denied", "unavailable", "not_leader", "internal"},
	}}},
	"content": object{"text/plain": object{"schema": object{"type": "string"}}},
}

var (
	pathParameter = regexp.MustCompile(`\{(\w+)(\.\.\.)?\}`)
	word          = regexp.MustCompile(`\{?[a-zA-Z0-9]+`)
)

func pathParameters(matches [][]string) []object {
	var out []object
	for _, m := range matches {
		p := object{"name": m[1], "in": "path", "required": true, "schema": object{"type": "string"}}
		if m[2] != "" {
			p["description"] = "It may have slashes."
		}
		out = append(out, p)
	}
	return out
}

// operationID returns an operation's ID, such as getJobByIdSummary.
func operationID(method, path string) string {
	id := strings.ToLower(method)
	for _, w := range word.FindAllString(strings.TrimPrefix(path, "/v1"), -1) {
		if name, ok := strings.CutPrefix(w, "{"); ok {
			id, w = id+"By", name
		}
		id += strings.ToUpper(w[:1]) + w[1:]
	}
	return id
}

// description holds the state of generating one OpenAPI file.
type description struct {
	*source
	schemas *schemas
	// requests has the schemas of all bodies.
	requests []object
}

func (d *description) operation(r httpapi.Route, method string) (object, error) {
	h, err := d.inspect(r.Methods[method])
	if err != nil {
		return nil, err
	}
	if err := d.declare(h, method+" "+r.Path); err != nil {
		return nil, err
	}
	h.paged = method == http.MethodGet && (r.Paging == httpapi.PagedByServers || r.Paging == httpapi.PagedHere && slices.ContainsFunc(h.answers, isList))
	tag, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(r.Path, "/v1"), "/"), "/")
	op := object{"operationId": operationID(method, r.Path), "summary": r.Doc, "tags": []string{tag}, "parameters": parameters(h, method)}
	if h.body != nil && method != http.MethodGet {
		schema := d.schemas.of(h.body)
		d.requests = append(d.requests, schema)
		op["requestBody"] = object{"required": h.needsBody, "content": object{"application/json": object{"schema": schema}}}
	}
	if h.rawBody != "" {
		op["requestBody"] = object{"required": true, "content": object{h.rawBody: object{}}}
	}
	responses := object{"default": ref("responses", "Error")}
	ok := object{"description": "Success."}
	switch {
	case h.websocket:
		responses["101"] = object{"description": "A websocket."}
	case len(h.answers) > 0:
		ok["content"] = object{"application/json": object{"schema": d.schemas.anyOf(h.answers, h.nullable)}}
		responses["200"] = ok
	case h.writes:
		responses["2XX"] = object{"description": "Success. The body is a stream, a file or empty, as the summary says."}
	case h.succeeds:
		ok["content"] = object{"application/json": object{"schema": object{"type": "null"}}}
		responses["200"] = ok
	}
	if strings.HasPrefix(r.Path, "/v1/var/") && method != http.MethodGet {
		responses["409"] = object{"description": "The present variable, which cas or a lock has kept.",
			"content": object{"application/json": object{"schema": ref("schemas", "Variable")}}}
	}
	headers := object{}
	if h.blocks {
		headers["X-Nomad-Index"], ok["headers"] = ref("headers", "Index"), headers
	}
	if h.paged {
		headers["X-Nomad-NextToken"], ok["headers"] = ref("headers", "NextToken"), headers
	}
	op["responses"] = responses
	return op, nil
}

func isList(t types.Type) bool {
	_, is := t.Underlying().(*types.Slice)
	return is && !isRaw(t)
}

func ref(kind, name string) object { return object{"$ref": "#/components/" + kind + "/" + name} }

// shared are the query parameters that are read before any handler runs: name, type and description.
var shared = [][3]string{
	{"region", "string", "The region to ask. Default: the agent's."},
	{"namespace", "string", "The namespace; in lists, * means all. Default: default."},
	{"stale", "boolean", "Let any server answer, even without a leader."},
	{"index", "integer", "Wait until the answer's index is above this one, where the route can block."},
	{"wait", "string", "The longest time to wait with index, such as 30s; at most 5m."},
	{"at", "string", "Answer for this time in the past, in RFC 3339. A route whose data the history lacks refuses it."},
	{"prefix", "string", "List only those whose id begins with this."},
	{"filter", "string", "List only those that this expression selects."},
	{"per_page", "integer", "List at most this many. The header X-Nomad-NextToken then names the next page."},
	{"next_token", "string", "Begin the list at this page."},
	{"reverse", "boolean", "List in the opposite order."},
}

// These say how many entries of shared apply to all routes, and how many to all reads. The remaining entries apply only to paginated lists.
const (
	sharedByAll   = 2
	sharedByReads = 6
)

// parameterSuffix is for generators, which give a shared parameter a type of its name, beside those of the schemas.
const parameterSuffix = "_parameter"

func sharedParameters() object {
	out := object{}
	for _, p := range shared {
		out[p[0]+parameterSuffix] = object{"name": p[0], "in": "query", "description": p[2], "schema": object{"type": p[1]}}
	}
	return out
}

func parameters(h *handler, method string) []object {
	var out []object
	own := maps.Clone(h.parameters)
	for i, p := range shared {
		applies := i < sharedByAll || i < sharedByReads && h.blocks && method == http.MethodGet || i >= sharedByReads && h.paged
		if applies || own[p[0]] != "" {
			out = append(out, ref("parameters", p[0]+parameterSuffix))
		}
		delete(own, p[0])
	}
	for _, name := range slices.Sorted(maps.Keys(own)) {
		schema := object{"type": own[name]}
		if own[name] == "array" {
			schema["items"] = object{"type": "string"}
		}
		out = append(out, object{"name": name, "in": "query", "schema": schema})
	}
	return out
}
