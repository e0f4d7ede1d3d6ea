package custom

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
)

func faultsOf(t *testing.T, schema, value string) int {
	t.Helper()
	raw, _, err := jsontree.ParseMap([]byte(schema))
	if err != nil {
		t.Fatal(err)
	}
	s, err := ParseSchema(jsontree.Map{"properties": jsontree.Map{"x": raw}})
	if err != nil {
		t.Fatal(err)
	}
	object, _, err := jsontree.ParseMap([]byte(`{"x":` + value + `}`))
	if err != nil {
		t.Fatal(err)
	}
	return len(s.Validate(object))
}

func TestEveryConstraint(t *testing.T) {
	for _, c := range []struct{ schema, good, bad string }{
		{`{"type":"integer"}`, `1 2.0`, `1.5 "1" null true`},
		{`{"type":"number","nullable":true}`, `1 1.5 null`, `"1" []`},
		{`{"x-kubernetes-int-or-string":true}`, `1 "a"`, `1.5 {} null`},
		{`{"enum":[1,"a",{"b":2}]}`, `1 "a" {"b":2}`, `2 "1" {}`},
		{`{"minimum":1,"maximum":3}`, `1 3`, `0.9 4`},
		{`{"minimum":1,"maximum":3,"exclusiveMinimum":true,"exclusiveMaximum":true}`, `2`, `1 3`},
		{`{"multipleOf":0.1}`, `0.3 0 -7`, `0.35`},
		{`{"format":"int32"}`, `2147483647`, `2147483648`},
		{`{"minLength":1,"maxLength":2}`, `"a" "éé"`, `"" "abc"`},
		{`{"pattern":"b+"}`, `"abc"`, `"ac"`},
		{`{"minItems":1,"maxItems":2}`, `[1] [1,1]`, `[] [1,2,3]`},
		{`{"minProperties":1,"maxProperties":1}`, `{"a":1}`, `{} {"a":1,"b":1}`},
		{`{"items":{"type":"integer"},"x-kubernetes-list-type":"set"}`, `[] [1,2]`, `[1,1] ["a"]`},
		{`{"allOf":[{"minimum":1},{"maximum":2}]}`, `1`, `0 3`},
		{`{"anyOf":[{"required":["a"]},{"required":["b"]}]}`, `{"a":1} {"a":1,"b":1}`, `{}`},
		{`{"oneOf":[{"required":["a"]},{"required":["b"]}]}`, `{"a":1} {"b":1}`, `{} {"a":1,"b":1}`},
		{`{"not":{"properties":{"a":{"enum":[1]}}}}`, `{"a":2}`, `{"a":1}`},
		{`{"format":"date-time"}`, `"2026-01-02T03:04:05Z" "2026-01-02T03:04:05.5+01:00"`, `"2026-01-02"`},
		{`{"format":"date"}`, `"2026-01-02"`, `"2026-13-02"`},
		{`{"format":"byte"}`, `"YQ=="`, `"a"`},
		{`{"format":"uri"}`, `"https://example.com/a"`, `"a"`},
		{`{"format":"uuid"}`, `"123e4567-e89b-12d3-a456-426614174000"`, `"123"`},
		{`{"format":"mac"}`, `"02:00:00:00:00:01"`, `"02"`},
		{`{"format":"cidr"}`, `"192.0.2.0/24"`, `"192.0.2.0"`},
		{`{"format":"ipv4"}`, `"192.0.2.1"`, `"2001:db8::1"`},
		{`{"format":"ipv6"}`, `"2001:db8::1"`, `"192.0.2.1"`},
	} {
		for want, values := range []string{c.good, c.bad} {
			for value := range strings.FieldsSeq(values) {
				if got := faultsOf(t, c.schema, value); got != want {
					t.Errorf("%s with %s: %d faults, want %d", c.schema, value, got, want)
				}
			}
		}
	}
}

func TestValidationStops(t *testing.T) {
	if got := faultsOf(t, `{"items":{"type":"string"}}`, "[0"+strings.Repeat(",0", 3*MaxFaults)+"]"); got != MaxFaults {
		t.Errorf("got %d faults", got)
	}
}
