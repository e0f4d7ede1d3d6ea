//go:build linux

package ssh

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDestinations(t *testing.T) {
	for text, want := range map[string]string{
		"a": "-- a", "root@a": "-l root -- a", "ssh://web1": "-- web1", "ssh://root@a:2222": "-l root -p 2222 -- a",
		"root@2001:db8::1": "-l root -- 2001:db8::1", "root@[::1]:22": "-l root -p 22 -- ::1", "ann@corp@a": "-l ann@corp -- a",
		"": "", "-oProxyCommand=x": "", "root@-oProxyCommand=x": "", "-l@a": "", "ssh://-F": "", "root@a b": "", "root@a;b": "", "$(x)@a": "",
		"root@": "", "@a": "", "a:": "", "a:ssh": "", "a:70000": "", "ssh://root:secret@a": "", "root@a\n": "",
	} {
		d, err := parse(text)
		if got := strings.Join(d.args(), " "); (err != nil) != (want == "") || err == nil && got != want || strings.Contains(fmt.Sprint(err), "secret") {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestHostKeysAreNotAcceptedInSilence(t *testing.T) {
	for _, c := range [][3]string{
		{"ask", "info", ""}, {"true", "error", ""},
		{"false", "info", " -o StrictHostKeyChecking=accept-new"}, {"accept-new", "error", " -o LogLevel=INFO -o StrictHostKeyChecking=accept-new"},
	} {
		all := strings.Join(options(map[string]string{"stricthostkeychecking": c[0], "loglevel": c[1]}, false), " ")
		if got := strings.TrimPrefix(all, strings.Join(options(nil, false), " ")); got != c[2] {
			t.Errorf("%s at level %s: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

// local opens a shell of this machine as a user other than root, with a script in place of sudo.
func local(t *testing.T, sudo string) *Session {
	dir := t.TempDir()
	for name, script := range map[string]string{"ssh": `[ "$1" = -G ] || { echo welcome; exec sh; }`, "id": "echo 1000", "sudo": sudo} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Chdir(dir)
	s, err := Open(t.Context(), "a", true)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func TestPasswordReachesOnlySudo(t *testing.T) {
	const password = "touch leaked"
	for name, c := range map[string]struct {
		sudo  string
		asked int
		fault string
	}{
		"it needs none":            {`shift 3; exec "$@"`, 0, ""},
		"it takes the second":      {`printf "$3"; read -r _; echo Sorry; printf "$3"; read -r _; shift 3; exec "$@"`, 2, ""},
		"it goes on without":       {`printf "$3"; shift 3; exec "$@"`, 1, ""},
		"it gives up":              {`printf "$3"; echo timed out; exit 1`, 1, "timed out"},
		"it quotes what it denies": {`shift 3; echo "not allowed to execute '$*'"; exit 1`, 0, "not allowed to execute 'sh -c ...'"},
	} {
		t.Run(name, func(t *testing.T) {
			s, asked := local(t, c.sudo), 0
			err := s.BecomeRoot(t.Context(), func(bool) (string, error) { asked++; return password, nil })
			if asked != c.asked || (err != nil) != (c.fault != "") || !strings.Contains(fmt.Sprint(err), c.fault) {
				t.Errorf("asked %d times, and got %v", asked, err)
			}
			if said, err := s.Run(t.Context(), "printf 'a\\033b'; cat"); c.fault == "" && (said != "a b" || err != nil) {
				t.Errorf("the shell says %q, %v", said, err)
			}
			s.Close()
			if _, err := os.Stat("leaked"); err == nil {
				t.Error("the password was run as a command")
			}
		})
	}
}

func TestSend(t *testing.T) {
	s := local(t, "")
	dir, err := s.TempDir(t.Context(), "files")
	if err != nil {
		t.Fatal(err)
	}
	packed, _ := Pack(strings.NewReader("content"))
	err = s.Send(t.Context(), dir+"/it's", packed, func(int) {})
	if got, _ := os.ReadFile(dir + "/it's"); err != nil || string(got) != "content" {
		t.Fatalf("got %q, %v", got, err)
	}
	err = s.Send(t.Context(), "no/such/place", bytes.Repeat([]byte("\ntouch leaked\n"), 1e5), func(int) {})
	if !strings.Contains(fmt.Sprint(err), "no/such/place cannot be written") {
		t.Errorf("got %v", err)
	}
	if _, err := s.Run(t.Context(), ":"); !errors.Is(err, ErrLost) {
		t.Errorf("after the failure, the shell answers: %v", err)
	}
	for _, path := range []string{"leaked", dir} {
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s exists", path)
		}
	}
}
