package openapi

import (
	"encoding/json"

	"google.golang.org/protobuf/encoding/protowire"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/tree"
)

// Resource is what a document says about one resource.
type Resource struct {
	Kind       schema.GroupVersionKind
	Plural     string
	Namespaced bool
	// Schema is the name of the kind's schema.
	Schema  string
	Patches []types.PatchType
}

// V3 returns the JSON of a document.
func V3(resources []Resource, schemas Schemas) ([]byte, error) {
	paths := tree.Map{}
	for _, r := range resources {
		r.addPaths(paths)
	}
	return json.Marshal(tree.Map{
		"openapi": "3.0.0", "info": tree.Map{"title": "Steppe", "version": "unversioned"}, "paths": paths, "components": tree.Map{"schemas": schemas},
	})
}

func (r Resource) addPaths(paths tree.Map) {
	path := "/apis/" + r.Kind.GroupVersion().String()
	if r.Kind.Group == "" {
		path = "/api/" + r.Kind.Version
	}
	inPath := []any{}
	if r.Namespaced {
		path += "/namespaces/{namespace}"
		inPath = append(inPath, parameter("namespace", "path"))
	}
	path += "/" + r.Plural
	object := tree.Map{"application/json": tree.Map{"schema": tree.Map{"$ref": components + r.Schema}}}
	patches := tree.Map{}
	for _, kind := range r.Patches {
		patches[string(kind)] = tree.Map{}
	}
	operation := func(action string, body tree.Map) tree.Map {
		out := tree.Map{"x-kubernetes-action": action, kindExtension: kindOf(r.Kind), "responses": tree.Map{"200": tree.Map{"description": "OK", "content": object}}}
		if body != nil {
			out["requestBody"] = tree.Map{"required": true, "content": body}
			// kubectl leaves validation to the server only if it finds these.
			out["parameters"] = []any{parameter("dryRun", "query"), parameter("fieldManager", "query"), parameter("fieldValidation", "query")}
		}
		return out
	}
	paths[path] = tree.Map{"parameters": inPath, "post": operation("post", object)}
	paths[path+"/{name}"] = tree.Map{
		"parameters": append(inPath, parameter("name", "path")), "get": operation("get", nil), "put": operation("put", object), "patch": operation("patch", patches),
	}
}

func parameter(name, in string) tree.Map {
	return tree.Map{"name": name, "in": in, "required": in == "path", "schema": tree.Map{"type": "string"}}
}

// V2 returns the protobuf of a document that describes no kind. Clients insist on one, but validate nothing against
// a kind that it lacks.
func V2() []byte {
	const swagger, info, title, version = 1, 2, 1, 2 // field numbers
	add := func(message []byte, field protowire.Number, value string) []byte {
		return protowire.AppendString(protowire.AppendTag(message, field, protowire.BytesType), value)
	}
	return add(add(nil, swagger, "2.0"), info, string(add(add(nil, title, "Steppe"), version, "unversioned")))
}
