package sealing_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/sealing"
	"github.com/steppe-project/steppe/model/kinds"
)

func TestAValueOpensOnlyForItsObjectAndCluster(t *testing.T) {
	newKey := func(seed byte) *sealing.Key {
		key, err := sealing.NewKey(bytes.Repeat([]byte{seed}, sealing.SeedBytes))
		if err != nil {
			t.Fatal(err)
		}
		return key
	}
	old, rotated := newKey(1), newKey(2)
	object := kinds.Key{Kind: "app", Namespace: "shop", Name: "web"}
	text, err := sealing.Seal(old.Public(), object, "hunter2\n")
	if err != nil {
		t.Fatal(err)
	}
	if value, err := sealing.Open([]*sealing.Key{rotated, old}, object, text); value != "hunter2\n" {
		t.Errorf("got %q, %v", value, err)
	}
	refuses := func(key *sealing.Key, object kinds.Key, text string) {
		if value, err := sealing.Open([]*sealing.Key{key}, object, text); err == nil || strings.Contains(value+err.Error(), "hunter2") {
			t.Errorf("%s: got %q, %v", object, value, err)
		}
	}
	refuses(rotated, object, text)
	refuses(old, object, text[:len(text)-4])
	refuses(old, kinds.Key{Kind: "app", Namespace: "blog", Name: "web"}, text)
	refuses(old, kinds.Key{Kind: "var", Namespace: "shop", Name: "web"}, text)
	refuses(old, kinds.Key{Kind: "app", Namespace: "shop", Name: "we"}, text)
}
