package postgres

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"
	"sync"

	pg "github.com/steppe-project/steppe/internal/postgres"
)

// Exec runs a command in the server's container, until ctx ends or the backup is cancelled. Its error has the command's last words.
type Exec func(ctx context.Context, command []string, in io.Reader, out io.Writer) error

// session is a psql that stays connected.
type session struct {
	in      *io.PipeWriter
	out     *bufio.Scanner
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func startSession(exec Exec) *session {
	stdin, in := io.Pipe()
	out, stdout := io.Pipe()
	s := &session{in: in, out: bufio.NewScanner(out)}
	var ctx context.Context
	ctx, s.cancel = context.WithCancel(context.Background()) // the session outlasts the reading of the files
	s.running.Go(func() {
		defer context.AfterFunc(ctx, func() { out.CloseWithError(ctx.Err()) })()
		err := exec(ctx, []string{"/bin/sh", "-c", pg.Login() + "exec $psql"}, stdin, stdout)
		if err == nil {
			err = errors.New("psql has ended")
		}
		stdin.CloseWithError(err)
		stdout.CloseWithError(err)
	})
	return s
}

// ask runs a script of psql, and returns its last line.
func (s *session) ask(script string) (answer string, err error) {
	const done = "steppe: done"
	if _, err := io.WriteString(s.in, script+`\echo `+done+"\n"); err != nil {
		return "", err
	}
	for s.out.Scan() {
		if s.out.Text() == done {
			return answer, nil
		}
		answer = strings.TrimSpace(s.out.Text())
	}
	return "", s.out.Err()
}

func (s *session) close() {
	s.in.Close()
	s.cancel()
	s.running.Wait()
}
