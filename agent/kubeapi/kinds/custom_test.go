package kinds

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
)

const (
	size       = `"size":{"type":"integer","minimum":1,"default":2}`
	definition = `{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"name":"sites.example.com"},
	"spec":{"group":"example.com","scope":"Namespaced","names":{"plural":"sites","kind":"Site"},"versions":[
	{"name":"v0","served":true,"storage":false,"deprecated":true,"schema":{"openAPIV3Schema":{"type":"object","x-kubernetes-preserve-unknown-fields":true}}},
	{"name":"v1","served":true,"storage":true,"subresources":{"status":{}},"selectableFields":[{"jsonPath":".spec.color"}],
	"additionalPrinterColumns":[{"name":"Size","type":"integer","jsonPath":".spec.size"}],
	"schema":{"openAPIV3Schema":{"type":"object","properties":{"metadata":{"type":"object"},
		"status":{"type":"object","properties":{"ready":{"type":"boolean"}}},
		"spec":{"type":"object","required":["host"],"properties":{` + size + `,
			"host":{"type":"string","pattern":"^[a-z.]+$"},"color":{"type":"string","enum":["red"]},
			"port":{"x-kubernetes-int-or-string":true,"anyOf":[{"type":"integer"},{"type":"string"}]},
			"note":{"type":"string","nullable":true},"free":{"type":"object","x-kubernetes-preserve-unknown-fields":true},
			"sizes":{"type":"object","additionalProperties":{"type":"integer"}},
			"inner":{"type":"object","x-kubernetes-embedded-resource":true,"properties":{"a":{"type":"string"}}},
			"pages":{"type":"array","x-kubernetes-list-type":"map","x-kubernetes-list-map-keys":["path"],
				"items":{"type":"object","required":["path"],"properties":{"path":{"type":"string"},"code":{"type":"integer","default":200}}}}}}}}}}]}}`
	site = `{"apiVersion":"example.com/v1","kind":"Site","metadata":{"name":"a"},"spec":{"host":"a.b"}}`
)

func sites() []*Resource { return must(Defined(created(builtin(DefinitionKind), definition).row)) }

func withSpec(fields string) string { return replaced(site, `"host"`, fields+`,"host"`) }

func TestDefinition(t *testing.T) {
	s := &slot{Resource: builtin(DefinitionKind)}
	ok(t, s.apply(helm, definition))
	has(t, s.shown(), `"listKind":"SiteList"`, `"singular":"site"`, `"storedVersions":["v1"]`, `"status":"True","type":"Established"`)
	s.row.Manifest = regexp.MustCompile(`Time":"\d+`).ReplaceAll(s.row.Manifest, []byte(`Time":"2001`))
	before := string(s.row.Manifest)
	ok(t, s.apply(helm, definition))
	ok(t, s.put(definition))
	sameManifest(t, s.row.Manifest, before)

	r := must(Defined(s.row))[0]
	want := &Custom{ListKind: "SiteList", Columns: []Column{{Name: "Size", Type: "integer", JSONPath: ".spec.size"}}, SelectableFields: []string{"spec.color"}}
	want.Generation, want.Storage = s.row.Generation, "example.com/v1"
	if r.Version != "v1" || !r.Namespaced || !reflect.DeepEqual(r.Subresources, []string{"status"}) || !reflect.DeepEqual(r.Custom, want) {
		t.Errorf("got %+v with %+v", r, r.Custom)
	}
	has(t, must(OpenAPIV3([]*Resource{r})), `"com.example.v1.Site"`, `"minimum":1`, "ObjectMeta")

	ok(t, s.put(replaced(definition, `"minimum":1`, `"x-kubernetes-validations":[{"rule":"isPrime(self)"}]`)))
	has(t, fmt.Sprint(s.warnings), "is not checked", "isPrime")
	refused(t, s.put(replaced(definition, `"minimum":1`, `"x-kubernetes-validations":[{"rule":"self >"}]`)), 422, "compilation failed")
	refused(t, s.merge(`{"spec":{"scope":"Cluster"}}`), 422, "spec.scope")
	refused(t, s.merge(`{"spec":{"names":{"kind":"Page"}}}`), 422, "spec.names.kind")
	_, strict, _ := s.Decode("", []byte(replaced(definition, `"scope"`, `"scop"`)))
	has(t, fmt.Sprint(strict), `unknown field "spec.scop"`)
}

func TestInvalidDefinitions(t *testing.T) {
	deep := strings.Repeat(`{"type":"array","items":`, 60) + `{"type":"string"}` + strings.Repeat("}", 60)
	for _, c := range [][3]string{
		{`"sites.example.com"`, `"site.example.com"`, "the plural and the group"},
		{"example.com", "apps", "with a dot"},
		{"example.com", "networking.k8s.io", "reserved"},
		{`"Site"`, `"My Site"`, "spec.names.kind"},
		{`"storage":false`, `"storage":true`, "exactly one"},
		{`"name":"v0"`, `"name":"v1"`, "Duplicate"},
		{`"served":true`, `"served":"yes"`, "served"},
		{`"scope"`, `"conversion":{"strategy":"Webhook"},"scope"`, "with a webhook"},
		{`".spec.size"`, `".spec[size"`, "must be a JSON path"},
		{`".spec.color"`, `".spec.free"`, "selectableFields[0]"},
		{`^[a-z.]+$`, `(`, "pattern"},
		{`["path"],` + "\n", `["nothing"],`, "scalar property"},
		{size, `"size":{}`, "needs a type"},
		{size, `"size":null`, "needs a type"},
		{size, `"size":{"type":"array"}`, "schema of its items"},
		{size, `"size":{"type":"integer","minimum":"1"}`, "openAPIV3Schema"},
		{size, `"size":{"type":"integer","anyOf":[{"$ref":"#"}]}`, "no such keyword"},
		{size, `"size":{"type":"integer","not":{"default":1}}`, "may not stand inside"},
		{size, `"size":{"type":"integer","allOf":[{}` + strings.Repeat(",{}", 100) + `]}`, "at most 100 schemas"},
		{size, `"size":{"type":"integer","minimum":3,"default":2}`, "properties[size].default"},
		{size, `"size":` + deep, "levels deep"},
	} {
		refused(t, (&slot{Resource: builtin(DefinitionKind)}).put(replaced(definition, c[0], c[1])), 422, c[2])
	}
}

func TestCustomResourcesFollowTheirSchema(t *testing.T) {
	s := &slot{Resource: sites()[0]}
	body := withSpec(`"other":1,"color":null,"note":null,"port":"http","free":{"x":{"y":1.5}},"sizes":{"a":1},"pages":[{"path":"/","z":1}],
		"inner":{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p"},"b":1}`)
	_, strict, _ := s.Decode("", []byte(body))
	has(t, strings.Join(strict, "; ")+".", `unknown field "spec.inner.b"; unknown field "spec.other"; unknown field "spec.pages[0].z".`)
	ok(t, s.put(body))
	sameManifest(t, s.row.Manifest, withSpec(`"size":2,"port":"http","free":{"x":{"y":1.5}},"sizes":{"a":1},"pages":[{"path":"/","code":200}],
		"inner":{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p"}}`))
	has(t, s.shown(), `"note":null`, `"size":2,`)
	has(t, s.row.Managers, `k:{\"path\":\"/\"}`)
	for patch, text := range map[string]string{
		`"size":0`: "spec.size: Invalid value: 0", `"size":"1"`: "must be of type integer", `"host":null`: "spec.host: Required", `"host":"A"`: "should match",
		`"color":"blue"`: `supported values: "red"`, `"port":true`: "spec.port",
		`"sizes":{"b":"x"}`: "spec.sizes.b", `"inner":{"kind":null}`: "spec.inner.kind",
		`"pages":[{"path":"/"},{"path":"/"}]`: "spec.pages[1]: Duplicate", `"pages":[null]`: "spec.pages[0]",
	} {
		refused(t, s.merge(`{"spec":{`+patch+`}}`), 422, text)
	}
}

func TestDefaultsCannotBlowUpAnObject(t *testing.T) {
	large := replaced(definition, `{"type":"integer","default":200}`, `{"type":"string","default":"`+strings.Repeat("x", 20000)+`"}`)
	s := &slot{Resource: must(Defined(created(builtin(DefinitionKind), large).row))[0]}
	refused(t, s.put(withSpec(`"pages":[{}`+strings.Repeat(",{}", 1000)+`]`)), 413, "with its defaults")
}

func TestStatusHasItsOwnWriters(t *testing.T) {
	withStatus := func(body string, ready bool) string {
		return replaced(body, `"spec"`, fmt.Sprintf(`"status":{"ready":%v},"spec"`, ready))
	}
	controller := Manager{Name: "controller", Subresource: "status"}
	for name, write := range map[string]func(*slot, Manager, string) error{"update": (*slot).putAs, "apply": (*slot).apply} {
		s := &slot{Resource: sites()[0]}
		ok(t, write(s, helm, withStatus(site, true)))
		has(t, s.shown(), "!ready")
		ok(t, write(s, controller, withStatus(withSpec(`"size":9`), true)))
		has(t, s.row.Manifest, `"ready":true`, `"size":2`)
		ok(t, write(s, helm, withStatus(withSpec(`"size":3`), false)))
		has(t, s.row.Manifest, `"ready":true`, `"size":3`)
		for _, e := range s.get().GetManagedFields() {
			if fields := string(jsontree.Encode(e.FieldsV1)); strings.Contains(fields, "f:status") != (e.Manager == "controller") ||
				strings.Contains(fields, "f:spec") != (e.Manager == "helm") {
				t.Errorf("%s: %s owns %s", name, e.Manager, fields)
			}
		}
	}
}

func TestVersionsOfACustomResourceShareTheirObjects(t *testing.T) {
	versions := sites()
	s := &slot{Resource: versions[1]}
	ok(t, s.apply(helm, replaced(withSpec(`"old":1`), "/v1", "/v0")))
	has(t, fmt.Sprint(s.warnings), "example.com/v0 Site is deprecated")
	s.Resource = versions[0]
	has(t, s.shown(), `"apiVersion":"example.com/v1"`, `"size":2`, `!"old"`)
	refused(t, s.apply(Manager{Name: "other"}, replaced(site, "a.b", "c.d")), 409, ".spec.host")

	s.Resource = must(Defined(created(builtin(DefinitionKind), replaced(definition, `"v0","served":true`, `"v0","served":false`)).row))[0]
	ok(t, s.apply(Manager{Name: "other"}, replaced(site, "a.b", "c.d")))
}

func TestAnObjectOfAKindThatIsNotServedCanLoseItsFinalizer(t *testing.T) {
	s := created(sites()[0], replaced(site, `"name"`, `"finalizers":["example.com/a"],"name"`))
	before := *s.row
	s.Resource = &Resource{Group: s.Group, Version: "v1", Kind: s.Kind, Role: Stored}
	ok(t, s.merge(`{"metadata":{"finalizers":null}}`))
	sameManifest(t, s.row.Manifest, string(before.Manifest))
	if len(s.row.Finalizers) > 0 {
		t.Errorf("got %v", s.row.Finalizers)
	}
}
