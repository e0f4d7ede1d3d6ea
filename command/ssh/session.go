package ssh

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/klauspost/compress/gzip"
	"github.com/mattn/go-isatty"

	"github.com/steppe-project/steppe/internal/hint"
)

const (
	// closePatience is how long ssh gets to end by itself.
	closePatience = time.Second
	// loginPatience bounds the wait for a shell. It is longer than the two minutes that sshd waits for a person's answers.
	loginPatience = 150 * time.Second
	// sudoPatience bounds the wait for sudo, which may be asking a question that this package does not know.
	sudoPatience = time.Minute
	// TempPrefix begins the name of a directory of TempDir.
	TempPrefix = ".steppe-ssh."
	// maxLines is how many of a command's last lines are kept.
	maxLines = 200
)

// ErrLost is the error of a connection that has broken. What the machine was doing may or may not have been finished.
var ErrLost = errors.New("the SSH connection was lost")

// A Session is a shell on a machine, which runs one command at a time.
type Session struct {
	// Name is the destination as the user wrote it.
	Name string

	process *os.Process
	ended   chan struct{}
	in, out *os.File
	lines   *bufio.Reader
	// mark is a random word, which sets the shell's answers apart from what programs print.
	mark string
}

// Open connects to a machine. ssh asks its questions on the terminal, and prints its own errors, unless batch is set.
func Open(ctx context.Context, name string, batch bool) (*Session, error) {
	d, err := parse(name)
	if err != nil {
		return nil, err
	}
	program, err := exec.LookPath("ssh")
	if err != nil {
		return nil, fmt.Errorf("this needs OpenSSH's client, the program ssh: %v", err)
	}
	cmd := command(program, append(append(options(d.configured(ctx), batch), d.args()...), "sh"))
	switch {
	case batch:
	case isatty.IsTerminal(os.Stderr.Fd()):
		cmd.Stderr = os.Stderr // ssh asks for the touch of a security key only if this is the terminal itself
	default:
		cmd.Stderr = struct{ io.Writer }{os.Stderr} // through a pipe, because ssh would make the file non-blocking for this process too
	}
	s := &Session{Name: name, mark: "steppe-" + rand.Text(), ended: make(chan struct{})}
	if err := s.start(cmd); err != nil {
		return nil, err
	}
	patient, cancel := context.WithTimeout(ctx, loginPatience)
	defer cancel()
	if said, err := s.Run(patient, ":"); err != nil { // this also skips what the login prints
		s.Close()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if patient.Err() != nil {
			return nil, explain(errors.New("no shell has answered. If a file such as .bashrc starts another program there, "+
				"as with exec fish, have it do that only in interactive shells"), said)
		}
		return nil, explain(fmt.Errorf("ssh could not log in. Check the address, the host key and your own key with: ssh %s",
			strings.Replace(strings.Join(d.args(), " "), "-- ", "", 1)), said)
	}
	return s, nil
}

func (s *Session) start(cmd *exec.Cmd) error {
	theirIn, in, err := os.Pipe()
	if err != nil {
		return err
	}
	defer theirIn.Close()
	out, theirOut, err := os.Pipe()
	if err != nil {
		return errors.Join(err, in.Close())
	}
	defer theirOut.Close()
	cmd.Stdin, cmd.Stdout = theirIn, theirOut
	cmd.WaitDelay = closePatience / 10 // a ControlPersist master keeps standard error open
	if err := cmd.Start(); err != nil {
		return errors.Join(err, in.Close(), out.Close())
	}
	s.process, s.in, s.out = cmd.Process, in, out
	s.lines = bufio.NewReaderSize(out, 64<<10)
	go func() {
		defer close(s.ended)
		_ = cmd.Wait() // ssh has printed its error
	}()
	return nil
}

// Close ends the shell and the connection. It may be called more than once, and at any time.
func (s *Session) Close() {
	_ = s.in.Close()
	select {
	case <-s.ended:
	case <-time.After(closePatience):
	}
	s.abort()
	select {
	case <-s.ended:
	case <-time.After(closePatience):
		_ = s.process.Kill()
		<-s.ended
	}
}

func (s *Session) abort() {
	terminate(s.process)
	_ = s.in.Close()
	_ = s.out.Close()
}

// send writes a line to the shell. If that fails, so does the next read.
func (s *Session) send(format string, args ...any) { fmt.Fprintf(s.in, format+"\n", args...) }

// answer reads up to the shell's next answer, and passes the lines before it to each.
func (s *Session) answer(ctx context.Context, each func(string)) (string, error) {
	defer context.AfterFunc(ctx, s.abort)()
	for {
		raw, err := s.lines.ReadSlice('\n')
		line := printable(strings.TrimRight(string(raw), "\r\n"))
		before, word, marked := strings.Cut(line, s.mark+"=")
		if marked && err == nil && !strings.ContainsAny(word, " ;") { // sudo's refusal quotes the command
			if before != "" {
				each(before)
			}
			return word, nil
		}
		if len(raw) > 0 {
			each(line)
		}
		if ctx.Err() != nil {
			return "", ctx.Err()
		} else if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return "", ErrLost
		}
	}
}

// gather is like answer, and returns the lines.
func (s *Session) gather(ctx context.Context) (word, said string, err error) {
	var lines []string
	word, err = s.answer(ctx, func(line string) { lines = append(lines[max(len(lines)-maxLines, 0):], line) })
	return word, strings.TrimSpace(strings.Join(lines, "\n")), err
}

func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
}

// explain adds to an error what the machine has said.
func explain(err error, said string) error {
	if said == "" {
		return err
	}
	return fmt.Errorf("%w\n%s", err, said)
}

// Run runs a script without input, and returns both of its outputs. Its variables and traps stay for later scripts.
func (s *Session) Run(ctx context.Context, script string) (string, error) {
	s.send("{ %s\n} </dev/null 2>&1; echo %s=$?", script, s.mark)
	code, said, err := s.gather(ctx)
	if err == nil && code != "0" {
		err = explain(fmt.Errorf("a command has failed with code %s", code), said)
	}
	return said, err
}

// BecomeRoot makes the shell root's, through sudo unless the user is root. It calls ask each time that sudo wants a password.
func (s *Session) BecomeRoot(ctx context.Context, ask func(again bool) (string, error)) error {
	switch who, err := s.Run(ctx, `if [ "$(id -u)" = 0 ]; then echo root; elif command -v sudo >/dev/null; then echo sudo; fi`); {
	case err != nil || who == "root":
		return err
	case who != "sudo":
		return errors.New("this user is not root, and the machine has no sudo: log in as root")
	}
	// If sudo stops waiting for the password, nothing runs it as a command: exec leaves no shell of the user, and root's skips its input up to the mark.
	script := fmt.Sprintf(`echo %[1]s=root; while read -r line; do [ "$line" != %[1]s ] || exec sh; done`, s.mark)
	s.send("exec sudo -S -p %s sh -c %s 2>&1", hint.Quote(s.mark+"=password\n"), hint.Quote(script))
	for again := false; ; again = true {
		patient, cancel := context.WithTimeout(ctx, sudoPatience)
		word, said, err := s.gather(patient)
		cancel()
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, ErrLost) && said == "":
			return err
		case err != nil:
			return explain(errors.New("sudo has not made this user root: log in as root, or let the user run any command with sudo"),
				strings.ReplaceAll(said, script, "..."))
		case word == "root":
			s.send("\n%s", s.mark)
			return nil
		}
		password, err := ask(again)
		if err != nil {
			return err
		}
		s.send("%s", password)
	}
}

// TempDir makes a directory below parent that is removed when the session ends, even by a broken connection. A session has only one.
func (s *Session) TempDir(ctx context.Context, parent string) (string, error) {
	// Those that a power cut has left are removed a day later.
	return s.Run(ctx, fmt.Sprintf(`umask 022; mkdir -p %[1]s && find %[1]s -maxdepth 1 -name '%[2]s*' -user 0 -mtime +0 -exec rm -rf {} + 2>/dev/null
		trap 'rm -rf "$temp"' EXIT; trap 'exit 1' HUP PIPE TERM; temp=$(mktemp -d %[1]s/%[2]sXXXXXX) && echo "$temp"`, hint.Quote(parent), TempPrefix))
}

// Packed is a file's content, compressed for Send.
type Packed []byte

// Pack compresses a file, once for all machines.
func Pack(content io.Reader) (Packed, error) {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // the level is valid
	if _, err := io.Copy(w, content); err != nil {
		return nil, err
	}
	err := w.Close()
	return b.Bytes(), err
}

// Send writes an executable file, and tells progress how many bytes it has sent. A failure ends the session.
func (s *Session) Send(ctx context.Context, path string, content Packed, progress func(sent int)) error {
	// The shell exits on failure, because it would otherwise run the rest of the file as commands.
	s.send(`echo %[1]s=ready; { head -c %[2]d | gzip -dc >%[3]s && chmod 755 %[3]s; } 2>&1 || { echo %[1]s=1; exit 1; }; echo %[1]s=0`,
		s.mark, len(content), hint.Quote(path))
	if _, _, err := s.gather(ctx); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, s.abort)()
	for sent := 0; sent < len(content); progress(sent) {
		n, err := s.in.Write(content[sent:min(sent+256<<10, len(content))])
		if err != nil {
			break // the answer says why
		}
		sent += n
	}
	code, said, err := s.gather(ctx)
	if err == nil && code != "0" {
		return explain(fmt.Errorf("%s cannot be written", path), said)
	}
	return err
}

// Follow runs a program as the session's last, passes on its lines, and returns its exit code. The program gets SIGTERM if the connection ends.
func (s *Session) Follow(ctx context.Context, program string, each func(line string)) (int, error) {
	s.send(`exec 3<&0; %s </dev/null 2>&1 3<&- & child=$!; { read -r line; kill $child; } <&3 >/dev/null 2>&1 & watcher=$!; `+
		`wait $child; code=$?; kill $watcher; echo %s=$code; exit`, program, s.mark)
	code, err := s.answer(ctx, each)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(code)
}

// Installed returns the path of Steppe on the machine, or "". The package's comes first, because its service runs that.
func (s *Session) Installed(ctx context.Context) (string, error) {
	return s.Run(ctx, `for p in /usr/bin/steppe /usr/local/bin/steppe "$(command -v steppe)" ""; do [ ! -x "$p" ] || break; done; echo "$p"`)
}
