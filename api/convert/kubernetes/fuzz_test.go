package kubernetes

import (
	"strings"
	"testing"
)

// FuzzConvert: any text gives an error, or job files that are valid.
func FuzzConvert(f *testing.F) {
	for _, name := range []string{"nginx", "pod", "services", "batch"} {
		text := read(f, "testdata/"+name+".yaml")
		f.Add(text)
		for document := range strings.SplitSeq(text, "\n---\n") {
			f.Add(document)
		}
	}
	f.Add(application("web") + tlsSecret + ingress("i", "/rewrite-target: /$2, /limit-rps: '1', /app-root: /a", withTLS+ruleTo("/a(/|$)(.*)", "web")))
	f.Add(application("web") + front +
		httpRoute("r", "{"+toWeb+"}, {matches: [{path: {value: /a}}], filters: [{type: RequestRedirect, requestRedirect: {port: 1}}]}"))
	f.Fuzz(func(t *testing.T, text string) { outcome(t, text) })
}
