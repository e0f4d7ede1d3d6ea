package extract

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/command/backup/source"
	"github.com/steppe-project/steppe/drivers/storage/backup"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// twoDays stores a run for the first and one for the third of a month. Each file has the name of its tree and the day.
func twoDays(t *testing.T) (address string) {
	address, key := t.TempDir(), backup.NewKey()
	t.Setenv(source.KeyVariable, key.String())
	site := must(backup.Create(t.Context(), backup.Dir(address), key))
	for _, day := range []string{"01", "03"} {
		save := func(repository string) string {
			dir := t.TempDir()
			for _, name := range []string{"file", "other"} {
				must(0, os.WriteFile(filepath.Join(dir, name), []byte(repository+" "+day), 0o600))
			}
			return must(site.Repository(repository).SaveDir(t.Context(), dir)).ID
		}
		at := must(time.ParseInLocation(time.DateOnly, "2026-12-"+day, time.Local))
		run := &backup.Run{ID: backup.NewID(at), Started: at.UnixNano(), State: save(backup.StateRepository)}
		for _, v := range []backup.RunVolume{
			{ID: "11111111-a", Namespace: "default", Name: "db"},
			{ID: "22222222-b", Namespace: "default", Name: "files"},
			{ID: "33333333-c", Namespace: "team", Name: "files"},
		} {
			v.BackupID, v.At = save(backup.VolumeRepository(v.ID)), run.Started
			run.Volumes = append(run.Volumes, v)
		}
		must(0, site.PutRun(t.Context(), run))
	}
	return address
}

func run(args ...string) (code int, output string) {
	var out bytes.Buffer
	code = Command.Run(args, strings.NewReader(""), &out, &out)
	return code, out.String()
}

func TestExtract(t *testing.T) {
	address := twoDays(t)
	if code, out := run(address); code != 0 || strings.Count(out, "team/files") != 2 || strings.Count(out, "(state)") != 2 {
		t.Errorf("the list: %s", out)
	}
	for args, want := range map[string]string{
		"db":                     "volumes/11111111-a 03",
		"db -at 2026-12-02":      "volumes/11111111-a 01",
		"team/files -path /file": "volumes/33333333-c 03",
		"22222222":               "volumes/22222222-b 03",
		"-state -at 2026-12-01":  "state 01",
	} {
		dir := filepath.Join(t.TempDir(), "new")
		code, out := run(append(append([]string{address}, strings.Fields(args)...), dir)...)
		got, _ := os.ReadFile(filepath.Join(dir, "file"))
		_, err := os.Stat(filepath.Join(dir, "other"))
		if code != 0 || string(got) != want || (err != nil) != strings.Contains(args, "-path") {
			t.Errorf("%s: restored %q: %s", args, got, out)
		}
	}
	for args, want := range map[string]string{
		"files":             "team/files",
		"dbb":               `did you mean "db"`,
		"db -at 2026-11-30": "has no backup from 2026-11-30",
		"db -path nothing":  `has no "nothing"`,
	} {
		dir := filepath.Join(t.TempDir(), "new")
		code, out := run(append(append([]string{address}, strings.Fields(args)...), dir)...)
		if _, err := os.Stat(dir); code != 1 || !strings.Contains(out, want) || err == nil {
			t.Errorf("%s: %s", args, out)
		}
	}

	for _, pack := range must(filepath.Glob(address + "/volumes/11111111-a/packs/*")) {
		if must(os.Stat(pack)).Size() < 130 { // data, not a manifest
			must(0, os.Remove(pack))
		}
	}
	if code, out := run(address, "db", t.TempDir()); code != 1 || !strings.Contains(out, `Damaged: "other"`) || !strings.Contains(out, "(missing)") {
		t.Errorf("without its packs: %s", out)
	}
	t.Setenv(source.KeyVariable, backup.NewKey().String())
	if code, out := run(address); code != 1 || !strings.Contains(out, "the key is not the one") {
		t.Errorf("with another key: %s", out)
	}
}
