package tenantspec

import "testing"

func TestForms(t *testing.T) {
	for _, text := range []string{
		"\ufeffnode_pool \"a\" {\r\n  meta { k = \"v\" }\r\n}\r\n",
		"\ufeff" + `{"Name": "a", "Meta": {"k": "v"}}`,
		`{"node_pool": {"a": [{"meta": [{"k": "v"}]}]}}`,
	} {
		if p, err := NodePool("f", []byte(text)); err != nil || p.Name != "a" || p.Meta["k"] != "v" {
			t.Errorf("%q: %+v, %v", text, p, err)
		}
	}
}
