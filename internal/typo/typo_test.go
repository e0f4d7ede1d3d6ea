package typo

import "testing"

func TestClosest(t *testing.T) {
	known := []string{"init", "list", "PORT_HTTP", "PORT_http", "a"}
	for word, want := range map[string]string{
		"lsit": "list", "LIST": "list", "lit": "list", "PORT_htp": "PORT_http", "PORT_HTP": "PORT_HTTP", "lust1": "", "b": "", "": "",
	} {
		if got := Closest(word, known, 1); got != want {
			t.Errorf("%q: got %q, want %q", word, got, want)
		}
	}
}
