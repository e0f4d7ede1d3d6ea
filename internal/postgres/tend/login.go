package tend

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/seq"
)

const (
	// loginLimit only ends a login whose way to the server has broken.
	loginLimit = time.Minute
	// trialLimit is longer than the time that trial.sh gives a server.
	trialLimit = 25 * time.Second
	// maxMessageBytes and maxRows bound an answer.
	maxMessageBytes = 8 << 10
	maxRows         = 1000
)

// The error codes of PostgreSQL, and the classes that their first two characters name.
const (
	classOperator      = "57" // the server starts or stops
	codeNotPossibleNow = "55000"
	codeLimitReached   = "53400"
	codeReadOnly       = "25006"
)

// sessionSettings returns the settings of a session in a major version.
func sessionSettings(major int32) map[string]string {
	values := map[string]string{"application_name": "steppe", "client_encoding": "UTF8"}
	for _, s := range postgres.SessionSettings() {
		if s.Since <= max(int(major), postgres.MinVersion) {
			values[s.Name] = s.Value
		}
	}
	return values
}

// connect logs in once the server's port is open. The server with which an image sets a new database up listens only on its socket.
func (s *Server) connect(ctx context.Context) (*pgconn.PgConn, error) {
	port, err := s.cfg.Port(ctx)
	if err != nil {
		return nil, err
	}
	_ = port.Close() // nothing was sent
	return s.logIn(ctx, "postgres")
}

// version returns the server's major version, or 0 while its container does not tell.
func (s *Server) version(ctx context.Context) int32 {
	if s.major.Load() == 0 {
		out, _ := s.shell(ctx, postgres.FindVersion+`printf %s "$major"`, nil) // the next login asks again
		if major, err := strconv.ParseInt(string(out), 10, 32); err == nil {
			s.major.Store(int32(major))
		}
	}
	return s.major.Load()
}

// logIn opens a session as the superuser.
func (s *Server) logIn(ctx context.Context, database string) (*pgconn.PgConn, error) {
	return s.logInWith(ctx, database, nil)
}

// logInWith is like logIn, with some settings in the place of Steppe's own.
func (s *Server) logInWith(ctx context.Context, database string, settings map[string]string) (*pgconn.PgConn, error) {
	ctx, cancel := context.WithTimeout(ctx, loginLimit)
	defer cancel()
	password, err := s.cfg.Password(ctx)
	if err != nil {
		return nil, err
	}
	// What is not named here would be taken from the agent's environment.
	config, err := pgconn.ParseConfig("host=127.0.0.1 port=5432 user=postgres password=unused sslmode=disable sslrootcert='' target_session_attrs=any")
	if err != nil {
		return nil, err
	}
	config.Database, config.Password = database, password
	config.RuntimeParams, config.MaxProtocolMessageBodyLen = sessionSettings(s.version(ctx)), maxMessageBytes
	maps.Copy(config.RuntimeParams, settings)
	over := func(dial Dial) (*pgconn.PgConn, error) {
		config.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }
		return pgconn.ConnectConfig(ctx, config.Copy())
	}
	var onSocket error
	if s.cfg.Socket != nil {
		conn, err := over(s.cfg.Socket)
		if err == nil || strings.HasPrefix(codeOf(err), classOperator) {
			return conn, err
		}
		onSocket = err
	}
	// Its rules may demand TLS. The certificate tells nothing, because the connection does not leave the container.
	config.Fallbacks = []*pgconn.FallbackConfig{{Host: config.Host, Port: config.Port, TLSConfig: &tls.Config{InsecureSkipVerify: true}}}
	conn, err := over(s.cfg.Port)
	if err != nil && isRefusal(onSocket) {
		return nil, onSocket
	}
	return conn, err
}

// Admits returns nil if the server takes new connections, as pg_isready does. A login that it refuses still shows that.
func (s *Server) Admits(ctx context.Context) error {
	conn, err := s.connect(ctx)
	if conn != nil {
		hangUp(conn)
	}
	if err == nil || isRefusal(err) {
		return nil
	}
	return errors.New(causeOf(err))
}

func hangUp(conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = conn.Close(ctx) // the connection is closed in any case
}

// codeOf returns the code with which the server has answered, or "" for another error.
func codeOf(err error) string {
	if answer, ok := errors.AsType[*pgconn.PgError](err); ok {
		return answer.Code
	}
	return ""
}

// isRefusal reports whether a server that is up has answered with an error.
func isRefusal(err error) bool {
	return codeOf(err) != "" && !strings.HasPrefix(codeOf(err), classOperator)
}

func causeOf(err error) string {
	if answer, ok := errors.AsType[*pgconn.PgError](err); ok {
		return line(answer.Message)
	}
	if failed, ok := errors.AsType[*pgconn.ConnectError](err); ok { // its own text has an address that was never dialled
		return line(failed.Unwrap().Error())
	}
	return line(err.Error())
}

// query runs one statement, and returns its rows. NULL becomes "".
func query(ctx context.Context, conn *pgconn.PgConn, sql string, args ...string) ([][]string, error) {
	return rowsOf(conn.ExecParams(ctx, sql, seq.Map(args, func(arg string) []byte { return []byte(arg) }), nil, nil, nil))
}

func rowsOf(result *pgconn.ResultReader) (rows [][]string, err error) {
	for len(rows) < maxRows && result.NextRow() {
		if values := result.Values(); len(values) > 0 {
			rows = append(rows, seq.Map(values, func(value []byte) string { return string(value) }))
		}
	}
	_, err = result.Close()
	return rows, err
}

// holds runs a statement, and reports whether it has returned a row.
func holds(ctx context.Context, conn *pgconn.PgConn, sql string, args ...string) (bool, error) {
	rows, err := query(ctx, conn, sql, args...)
	return len(rows) > 0, err
}

// run runs statements that have no arguments, until one fails.
func run(ctx context.Context, conn *pgconn.PgConn, statements ...string) error {
	for _, sql := range statements {
		if _, err := query(ctx, conn, sql); err != nil {
			return err
		}
	}
	return nil
}

// oneRow returns the only row of a result, which must have a number of columns.
func oneRow(rows [][]string, columns int) ([]string, error) {
	if len(rows) != 1 || len(rows[0]) != columns {
		return nil, fmt.Errorf("the server has not answered with one row of %d columns", columns)
	}
	return rows[0], nil
}

// shell runs a script in the container.
func (s *Server) shell(ctx context.Context, script string, input []byte, args ...string) ([]byte, error) {
	return s.cfg.Run(ctx, append([]string{"/bin/sh", "-c", script, "sh"}, args...), input)
}

// hookCommand returns the hook as a primary runs it, or nothing.
func (s *Server) hookCommand() []string {
	if s.cfg.Hook == nil {
		return nil
	}
	return slices.Concat([]string{s.cfg.Hook.Command}, s.cfg.Hook.Args, []string{"sh", "primary"})
}

func (s *Server) runHook(ctx context.Context) error {
	if s.cfg.Hook == nil {
		return errors.New("its job has no hook that sets the passwords")
	}
	_, err := s.cfg.Run(ctx, s.hookCommand(), nil)
	return err
}
