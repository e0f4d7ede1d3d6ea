package model

import "testing"

func TestParseNFS(t *testing.T) {
	for source, want := range map[string]string{
		"nas:/export/media/": "nas /export/media", "10.0.0.1:/": "10.0.0.1 /", "[fd00::1]:/a b": "fd00::1 /a b",
		"nas": "", "nas:export": "", ":/export": "", "nfs://nas/export": "", "fd00::1:/x": "", "[nas]:/x": "", "nas,ro:/x": "", "nas:/x\n": "",
	} {
		server, export, err := ParseNFS(source)
		if (err != nil) != (want == "") || err == nil && server+" "+export != want {
			t.Errorf("%q: %q, %q, %v", source, server, export, err)
		}
	}
}
