package backup

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestKeysAsPeopleKeepThem(t *testing.T) {
	key := NewKey()
	text := key.String()
	utf16 := "\xff\xfe"
	for _, r := range text + "\r\n" {
		utf16 += string(r) + "\x00"
	}
	for _, form := range []string{
		text, "\ufeff" + text + "\r\n", utf16, strings.ToLower(text), strings.ReplaceAll(text, "-", " \n"), strings.ReplaceAll(text, "-", "\u2013"),
		`"` + text + `"`, strings.NewReplacer("O", "0", "I", "1", "B", "8").Replace(text),
	} {
		if got, err := ParseKey(form); err != nil || got != key {
			t.Errorf("%q: %v", form, err)
		}
	}
	fixed := must(KeyFrom([]byte("0123456789abcdef0123456789abcdef"))).String()
	for want, form := range map[string]string{
		"typing mistake": fixed[:10] + "Q" + fixed[11:], "has 55 characters": fixed[:len(fixed)-1], "not a backup key": "hunter2",
	} {
		_, err := ParseKey(form)
		wantError(t, err, want)
	}
}

func TestOpeningASite(t *testing.T) {
	ctx, store, key := t.Context(), newMemory(), NewKey()
	open := func(k Key, want error) {
		t.Helper()
		if _, err := OpenSite(ctx, store, k); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	open(key, ErrNoBackups)
	site := must(Create(ctx, store, key))
	open(key, nil)
	open(NewKey(), ErrWrongKey)
	if _, err := Create(ctx, store, NewKey()); !errors.Is(err, ErrExists) {
		t.Errorf("a second Create: %v", err)
	}
	owner := Owner{ClusterID: "one", Since: 1}
	check(t, site.Claim(ctx, owner))
	if got := must(site.Owner(ctx)); got != owner {
		t.Errorf("the owner is %v", got)
	}
	open(site.KeyOf(StateRepository), ErrWrongKey)

	store.flip(markerName, 0)
	open(key, nil)
	open(NewKey(), ErrDamaged)

	store.objects[markerName] = []byte(`{"Format":2}`)
	_, err := OpenSite(ctx, store, key)
	wantError(t, err, "format 2", "newer")
}

func TestCreateRefusesForeignFiles(t *testing.T) {
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "thesis.tex"), nil, 0o600))
	bucket := openBucket(t, "s3://bucket", fakeS3(t))
	check(t, bucket.Put(t.Context(), "thesis.tex", []byte("x")))
	for _, s := range []Store{Dir(dir), bucket} {
		_, err := Create(t.Context(), s, NewKey())
		wantError(t, err, "thesis.tex")
	}
}

func TestASwappedRunHidesNoOther(t *testing.T) {
	ctx, store := t.Context(), newMemory()
	site := must(Create(ctx, store, NewKey()))
	ids := []string{NewID(time.Unix(9, 5)), NewID(time.Unix(9, 999_999_999)), NewID(time.Unix(10, 0))}
	for _, id := range ids {
		check(t, site.PutRun(ctx, &Run{ID: id}))
	}
	store.objects[runsPrefix+ids[1]] = store.objects[runsPrefix+ids[0]]
	store.objects[runsPrefix+ids[2]+".new"] = nil
	runs, err := site.Runs(ctx)
	wantError(t, err, ids[1]+" is damaged")
	if len(runs) != 2 || runs[0].ID != ids[0] || runs[1].ID != ids[2] || !slices.Equal(must(site.RunIDs(ctx)), ids) {
		t.Errorf("got %v", runs)
	}
}
