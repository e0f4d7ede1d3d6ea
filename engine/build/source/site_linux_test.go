package source

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func siteFiles(t *testing.T, dir, index string) (names []string, err error) {
	c, err := Scan(t.Context(), dir, Options{Site: &Site{Entry: index, Served: []string{"."}}})
	if err != nil {
		return nil, err
	}
	return names, eachEntry(bytes.NewReader(c.Manifest), func(_ int, e *entry) error {
		if e.Mode.IsRegular() && !strings.HasSuffix(e.path, "ignore") {
			names = append(names, e.path)
		}
		return nil
	})
}

func TestSiteAgreesWithGit(t *testing.T) {
	t.Setenv("HOME", write(t.TempDir(), "mine.txt", ".config/git/ignore"))
	t.Setenv("XDG_CONFIG_HOME", "")
	files := strings.Fields("index.html a.txt b.json mine.txt x/a.txt x/b.json x/x/a.txt x/y/z/a.txt y/x/b.json #c.txt !d.txt")
	for _, lines := range []string{
		"a.txt", "/a.txt", "site/a.txt", "x", "x/", "/x", "x/*", "x/**", "x/**/a.txt", "**/x/b.json", "*.txt\n!x", "*.txt\n!x/a.txt", "x\n!x/a.txt",
		"[!a].json", "?.txt  \r\n", "#c.txt", `\#c.txt`, `\!d.txt`, "a.txt/", "*.json\n!/b.json", "\ufeffa.txt", "[", "[[:lower:]].txt", "[a-].txt", "[]a].txt",
	} {
		for _, place := range []string{".gitignore", "site/.gitignore", "site/x/.gitignore", ".git/info/exclude"} {
			top := t.TempDir()
			write(top+"/site", "x", files...)
			git := func(args ...string) string {
				return string(must(exec.Command("git", append([]string{"-C", top}, args...)...).Output()))
			}
			git("init", "-q", "--template=")
			write(top, lines, place)
			want := strings.Fields(git("-C", "site", "ls-files", "-o", "--exclude-standard"))
			want = slices.DeleteFunc(want, func(name string) bool { return strings.HasSuffix(name, "ignore") })
			if got := must(siteFiles(t, top+"/site", "index.html")); !slices.Equal(got, want) {
				t.Errorf("%q in %s: got %v, git has %v", lines, place, got, want)
			}
		}
	}
}

func TestIgnoredSiteIsServed(t *testing.T) {
	for _, lines := range []string{"dist", "dist/*", "*", "*.html"} {
		dir := write(write(t.TempDir(), "x", "dist/index.html", "dist/notes.txt"), lines+"\nnotes.txt", ".gitignore")
		if got := fmt.Sprint(must(siteFiles(t, dir, "dist/index.html"))); got != "[dist/index.html]" {
			t.Errorf("%q: %s", lines, got)
		}
	}
}

func TestSiteHasNoKeyDumpOrServer(t *testing.T) {
	const served, withheld, refused = "served", "withheld", "refused"
	key := `{"private_key": "-----BEGIN PRIVATE KEY-----\n` + strings.Repeat("A", 64)
	for _, c := range []struct{ name, text, dockerignore, want string }{
		{"app.js", `document.title = "express"`, "", served},
		{"cert.pem", "-----BEGIN CERTIFICATE-----", "", served},
		{"account.json", key, "", withheld},
		{"old/backup.sql.gz", "", "", withheld},
		{"data", "SQLite format 3", "", withheld},
		{"Rakefile", "task :deploy", "", withheld},
		{"prod.env", "", "", withheld},
		{"config.php.save", "", "", withheld},
		{"notes", "<?php", "", withheld},
		{"backups/2026.tar.gz", "", "", withheld},
		{"terraform.tfstate.backup", "", "", withheld},
		{"secrets.prod.yaml", "", "", withheld},
		{"env.js", "", "", served},
		{"downloads/kit.zip", "", "", served},
		{"linked.py", "", "", served},
		{"netlify/functions/pay.js", "exports.handler = pay", "", refused},
		{"tools/build.py", "", "", withheld},
		{"private", "", "", withheld},
		{"examples/a.sql", "", "!examples/*.sql", served},
		{"examples/a.sql", "", "*\n!examples\n!index.html", withheld},
		{"mail/contact.php", "", "", refused},
		{"mail/contact.php", "", "mail", withheld},
		{"server.py", "", "", refused},
		{"api/main.py", "from fastapi import FastAPI", "", refused},
		{"index.js", `const express = require("express")`, "", refused},
		{"api/a.js", `require('http').createServer(handle)`, "", refused},
	} {
		dir := write(write(write(t.TempDir(), `<script src="./linked.py">`, "index.html"), c.text, c.name), c.dockerignore, ".dockerignore")
		_ = os.Chmod(dir+"/private", 0o600) // one case has it
		names, err := siteFiles(t, dir, "index.html")
		got := map[bool]string{true: served, false: withheld}[slices.Contains(names, c.name)]
		if err != nil && strings.Contains(err.Error(), c.name) {
			got = refused
		}
		if got != c.want {
			t.Errorf("%s with %q is %s (%v), want %s", c.name, c.dockerignore, got, err, c.want)
		}
	}
}

func TestTooManyPatternsForTheFiles(t *testing.T) {
	dir := write(t.TempDir(), strings.Repeat("a\n", 50_000), ".dockerignore")
	for i := range 250 {
		write(dir, "", fmt.Sprint(i))
	}
	if _, err := Scan(t.Context(), dir, Options{}); err == nil || !strings.Contains(err.Error(), "50000 patterns") {
		t.Errorf("got %v", err)
	}
}

func TestLinksStayInTheSite(t *testing.T) {
	dir := write(t.TempDir(), "", "index.html", ".secret/token")
	for name, target := range map[string]string{"home.html": "index.html", "a": ".secret/token", "b": "/", "c": "../x"} {
		must(0, os.Symlink(target, dir+"/"+name))
	}
	c := must(Scan(t.Context(), dir, Options{Site: &Site{Entry: "index.html", Served: []string{"."}}}))
	if len(c.Withheld) != 3 || strings.Contains(fmt.Sprint(c.Withheld), "home") {
		t.Errorf("withheld: %v", c.Withheld)
	}
}

func TestTrackedFilesAreNotIgnored(t *testing.T) {
	dir := write(t.TempDir(), "", "index.html", "js/a.js")
	must(0, exec.Command("sh", "-c", `cd "$0" && git init -q && git add .`, dir).Run())
	write(write(dir, "", "js/b.js"), "js/", ".gitignore")
	if got := fmt.Sprint(must(siteFiles(t, dir, "index.html"))); got != "[index.html js/a.js]" {
		t.Error(got)
	}
}

func TestBuiltSiteKeepsItsInputs(t *testing.T) {
	dir := write(t.TempDir(), "", "package.json", ".npmrc", "src/exports.js", "public/key.json", "posts/draft.md")
	write(dir, ".npmrc\nexports.js\nkey.json\ndraft.md", ".gitignore")
	c := must(Scan(t.Context(), dir, Options{Site: &Site{Entry: "package.json", Served: []string{"public"}}}))
	if got := fmt.Sprint(c.Files, c.Withheld); got != "4 [posts/draft.md (git ignores it) public/key.json (git ignores it)]" {
		t.Error(got)
	}
}
