package api

import (
	"strings"
	"testing"
)

func TestTokenFromAFile(t *testing.T) {
	for _, text := range []string{"secret\n", "secret\r\n", " secret "} {
		c, err := New(Config{Token: text})
		if err != nil || c.Config().Token != "secret" {
			t.Errorf("%q is not read as the token: %v", text, err)
		}
	}
	if _, err := New(Config{Token: "\ufeffsecret"}); err == nil || !strings.Contains(err.Error(), "byte order mark") {
		t.Errorf("a token with a byte order mark: %v", err)
	}
	if _, err := New(Config{Token: "secret\nmore"}); err == nil || strings.Contains(err.Error(), "secret\n") {
		t.Errorf("a token of two lines: %v", err)
	}
}
