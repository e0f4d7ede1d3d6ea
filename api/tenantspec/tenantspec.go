// Package tenantspec reads the files that describe namespaces, node pools, quotas and volumes:
// HCL, HCL's JSON form, or JSON in the form of the API.
//
// Contract: an attribute or a block that is not known is an error with file, line and name; so is one that is
// set twice. The values are validated by the servers.
//
// Example:
//
//	ns, err := tenantspec.Namespace("dev.hcl", data)
package tenantspec

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	hcljson "github.com/hashicorp/hcl/v2/json"

	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/internal/hclmeter"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/tenancy"
)

// MaxFileBytes is the size limit of a file. Real ones are about a page long.
const MaxFileBytes = 1 << 20

// decode reads HCL into v.
func decode(name string, src []byte, v any) error {
	if len(src) > MaxFileBytes {
		return model.Errorf(model.CodeInvalid, "%s: larger than the limit of %d bytes", name, MaxFileBytes)
	}
	parse := hclmeter.ParseConfig
	if textfile.IsJSON(src) {
		if _, deep := model.TooDeep(src); deep {
			return model.Errorf(model.CodeInvalid, "%s: the file nests deeper than %d levels", name, model.MaxNesting)
		}
		parse = hcljson.ParseWithStartPos
	}
	file, diags := parse(hclmeter.EndHeredoc(src), name, hcl.InitialPos)
	if diags.HasErrors() {
		diags = textfile.Explain(name, src, diags)
	} else {
		diags = gohcl.DecodeBody(file.Body, nil, v)
	}
	return firstError(name, diags)
}

func firstError(name string, diags hcl.Diagnostics) error {
	for _, d := range diags {
		if d.Severity != hcl.DiagError {
			continue
		}
		where := name
		if d.Subject != nil {
			where = fmt.Sprintf("%s:%d", name, d.Subject.Start.Line)
		}
		return model.Errorf(model.CodeInvalid, "%s: %s; %s", where, d.Summary, d.Detail)
	}
	return nil
}

// read reads a file in any of its forms: HCL, the API's JSON, or HCL's JSON.
func read[T any](name string, src []byte, fromHCL func(string, []byte) (*T, error)) (*T, error) {
	src, err := textfile.Decode(name, src)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	if !textfile.IsJSON(src) {
		return fromHCL(name, src)
	}
	if err := firstError(name, textfile.Explain(name, src, nil)); err != nil {
		return nil, err
	}
	v := new(T)
	err = decodeJSON(name, src, v)
	if err != nil && json.Valid(src) {
		// Report the error for the JSON form that the author meant, if both forms fail. Capitalized keys indicate the API's
		// form rather than HCL's.
		if v, hclErr := fromHCL(name, src); hclErr == nil || !bytes.Contains(src, []byte(`"Name"`)) {
			return v, hclErr
		}
	}
	return v, err
}

func decodeJSON(name string, src []byte, v any) error {
	dec := json.NewDecoder(bytes.NewReader(src))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		return model.Errorf(model.CodeInvalid, "%s: %v", name, err)
	}
	return nil
}

// metaBlock is a block with arbitrary keys.
type metaBlock struct {
	Body hcl.Body `hcl:",remain"`
}

// values returns the block's keys and values. name is the file name, for errors.
func (m *metaBlock) values(name string) (map[string]string, error) {
	if m == nil {
		return nil, nil
	}
	attrs, diags := m.Body.JustAttributes()
	if diags.HasErrors() {
		return nil, model.Errorf(model.CodeInvalid, "%s: meta: %s", name, diags[0].Detail)
	}
	out := make(map[string]string, len(attrs))
	for key, a := range attrs {
		var text string
		if diags := gohcl.DecodeExpression(a.Expr, nil, &text); diags.HasErrors() {
			return nil, model.Errorf(model.CodeInvalid, "%s:%d: meta %s: %s", name, a.Range.Start.Line, key, diags[0].Detail)
		}
		out[key] = text
	}
	return out, nil
}

// object reads a file with one object of the table of kinds, whose type is S, and returns the row that stores it.
func object[S, R any](kind string, flat bool, row func(*S, string) *R) func(string, []byte) (*R, error) {
	return func(file string, src []byte) (*R, error) {
		name, spec, err := jobspec.ParseObject(kinds.Named(kind), flat, file, src)
		if err != nil {
			return nil, err
		}
		return row(spec.(*S), name), nil
	}
}

// Namespace reads a namespace.
func Namespace(name string, src []byte) (*tenancy.Namespace, error) {
	return read(name, src, object(kinds.KindNamespace, true, (*kinds.Namespace).Row))
}

// NodePool reads a node pool.
func NodePool(name string, src []byte) (*model.NodePool, error) {
	return read(name, src, object(kinds.KindNodePool, false, (*kinds.NodePool).Row))
}

// Quota reads a quota. A limit that names no region applies to the region of the servers that receive it.
func Quota(name string, src []byte) (*tenancy.Quota, error) {
	return read(name, src, object(kinds.KindQuota, true, (*kinds.Quota).Row))
}
