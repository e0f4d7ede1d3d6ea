package jobspec

import (
	"strings"
	"testing"
)

func TestInNamespace(t *testing.T) {
	const src = "set \"s\" {}\nquota \"q\" {}\ndatabase \"d\" { engine = \"valkey\" }\napp \"a\" {\n  # Ours.\n}\nvar \"v\" { namespace = \"other\" }\n"
	const want = "set \"s\" {\n  namespace = \"n\"\n}\nquota \"q\" {}\ndatabase \"d\" {\n  namespace = \"n\"\n  engine = \"valkey\"\n}\n" +
		"app \"a\" {\n  namespace = \"n\"\n  # Ours.\n}\nvar \"v\" { namespace = \"other\" }\n"
	if got := string(InNamespace([]byte(src), "n")); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestWithoutOtherSecrets(t *testing.T) {
	for src, want := range map[string]string{
		"# Ours.\nvar \"v\" {\n items {\n  # a = \"old\"\n  a = \"new\" # was old\n }\n}\n": "# Ours.\nvar \"v\" {\n items {\n\n  a = \"new\"\n }\n}\n",
		"var \"v\" {\n items {\n  a = \"sealed:x\" # ours\n }\n}\n":                         "var \"v\" {\n items {\n  a = \"sealed:x\" # ours\n }\n}\n",
		"var \"v\" {\n items = { a = var.prod ? \"one\" : \"other\" }\n}\n":                 "",
		"job \"j\" {\n env { PASSWORD = coalesce(\"one\", \"other\") }\n}\n":                "",
	} {
		if got := string(WithoutOtherSecrets([]byte(src))); got != want {
			t.Errorf("%q: got %q, want %q", src, got, want)
		}
	}
}

func TestPure(t *testing.T) {
	for _, text := range []string{
		`locals { a = try("none", file("token")) }`,
		`variable "a" { default = true ? "none" : uuidv4() }`,
		"app \"a\" {\n start = <<EOT\n%{ if false }${abspath(\".\")}%{ endif }\nEOT\n}",
	} {
		_, err := ParseBlocks("a.hcl", []byte("set \"s\" {}\n"+text), Options{Pure: true})
		if err == nil || !strings.Contains(err.Error(), "is not allowed here") {
			t.Errorf("%s: got %v", text, err)
		}
	}
	const inJSON = `{"job": {"j": {"meta": {"a": "${try(\"none\", file(\"token\"))}"}}}}`
	if _, err := Parse("a.json", []byte(inJSON), Options{Pure: true}); err == nil || !strings.Contains(err.Error(), "is not allowed here") {
		t.Errorf("in JSON: got %v", err)
	}
}
