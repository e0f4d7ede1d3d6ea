package compose

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
)

func TestServicesAreBuiltInOrder(t *testing.T) {
	for _, c := range []struct{ a, b, want string }{
		{`FROM acme/base:latest"}`, `FROM debian"}, image: acme/base`, "b map[] a map[acme/base:latest:built-b] <nil>"},
		{`FROM debian\nCOPY --from=p-b / /"}`, `FROM debian"}`, "b map[] a map[p-b:built-b] <nil>"},
		{`FROM x", additional_contexts: {x: "service:b"}}`, `FROM debian"}, profiles: [tools]`, "b map[] a map[x:built-b] <nil>"},
		{`FROM x", additional_contexts: {x: "docker-image://debian"}}`, `FROM nginx"}, image: nginx`, "a map[x:debian] b map[] <nil>"},
		{`FROM p-b"}`, `FROM p-a"}`, "built from each other: a -> b -> a"},
	} {
		got := ""
		text := fmt.Sprintf(`services: {a: {build: {dockerfile_inline: "%s}, b: {build: {dockerfile_inline: "%s}}`, c.a, c.b)
		build := func(b convert.Build) (convert.Built, error) {
			name := strings.TrimSuffix(strings.TrimPrefix(b.Image, "localhost/p-"), ":latest")
			got += fmt.Sprintf("%s %v ", name, b.Bases)
			return convert.Built{Image: "built-" + name}, nil
		}
		_, err := Convert([]convert.Source{{Name: t.TempDir() + "/compose.yaml", Data: []byte(text)}}, convert.Options{Project: "p", Build: build})
		got += fmt.Sprint(err)
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", text, got, c.want)
		}
	}
}
