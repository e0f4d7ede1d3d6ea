package mcp

import "testing"

func TestAdviceNamesTools(t *testing.T) {
	for text, want := range map[string]string{
		"Look at: steppe alloc status 619; steppe logs -namespace b 619\n": "Look at: the tool explain target=619; the tool logs app=619 namespace=b\n",

		"It is watched. To wait for that, add -wait-watch.": "It is watched.",
		"or with: steppe fork delete shop 1":                "or with: the tool fork action=delete app=shop name=1",
		"See steppe releases shop. Or steppe app list":      "See the tool status app=shop. Or the tool status",
		"steppe logs shop -f; steppe deploy -force":         "steppe logs shop -f; steppe deploy -force",
	} {
		if got := adviseTools(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
