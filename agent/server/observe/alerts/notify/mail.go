package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/smtp"
	"net/textproto"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/alert"
)

// The schemes of mail servers, with their usual ports.
const (
	startTLS    = "smtp"
	implicitTLS = "smtps"
	withoutTLS  = "smtp+plain"
)

var mailPorts = map[string]string{startTLS: "587", implicitTLS: "465", withoutTLS: "25"}

const (
	mailLimit = 100 << 10
	// maxReplies limits the total bytes read from a mail server in one session.
	maxReplies = 256 << 10
	// closing is the SMTP reply code with which a server ends the session. It may answer any command.
	closing = 421
	// scanTime is how long a mail server may take to confirm a message after receiving it (RFC 5321, 4.5.3.2.6). A shorter
	// timeout would deliver a duplicate with each retry.
	scanTime = 10 * time.Minute
)

// refusal is an error whose text contains no secrets, so it can be shown to users.
type refusal string

func (r refusal) Error() string { return string(r) }

func sendMail(ctx context.Context, r *alert.Receiver, m *Message) error {
	u, err := url.Parse(r.URL)
	if err != nil {
		return errors.New("its URL is not valid")
	}
	deadline := time.Now().Add(Timeout)
	dialer := net.Dialer{Deadline: deadline}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), mailPorts[u.Scheme])))
	if os.IsTimeout(err) && !errors.As(err, new(*net.DNSError)) {
		return fmt.Errorf("no connection within %v: many hosting providers block the ports 25, 465 and 587, "+
			"so try another of the mail server, such as 2525", Timeout)
	}
	if err != nil {
		return describe(ctx, err)
	}
	return converse(ctx, conn, deadline, &session{url: u, receiver: r, message: m})
}

// converse runs an SMTP session and closes its connection. If the session fails, it returns a readable error.
func converse(ctx context.Context, conn net.Conn, deadline time.Time, s *session) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_ = conn.SetDeadline(deadline) // it fails only on a closed connection
	s.step = "the connection"
	s.tls = tlsConfig(s.receiver)
	s.tls.ServerName = s.url.Hostname()
	err := s.run(boundedConn{conn, io.LimitReader(conn, maxReplies)})
	var reply *textproto.Error
	switch {
	case err == nil || errors.As(err, new(refusal)) || errors.As(err, new(PartialError)):
		return err
	case errors.As(err, &reply):
		return fmt.Errorf("the mail server refused %s %s", s.step, s.quote(reply))
	}
	return describe(ctx, err)
}

// quote formats an SMTP reply for an error message, and redacts any credentials that the reply echoes.
func (s *session) quote(reply *textproto.Error) string {
	user := s.url.User.Username()
	secrets := []string{s.url.Hostname()}
	for _, secret := range []string{user, s.password(), "\x00" + user + "\x00" + s.password()} {
		secrets = append(secrets, secret, base64.StdEncoding.EncodeToString([]byte(secret)))
	}
	return fmt.Sprintf("with code %d%s", reply.Code, reason(reply.Msg, secrets))
}

func (s *session) password() string {
	password, _ := s.url.User.Password()
	return cmp.Or(s.receiver.Secret, password)
}

type boundedConn struct {
	net.Conn
	from io.Reader
}

func (c boundedConn) Read(p []byte) (int, error) { return c.from.Read(p) }

// session is one conversation with a mail server.
type session struct {
	url      *url.URL
	receiver *alert.Receiver
	message  *Message
	tls      *tls.Config
	step     string // what the server was last asked to accept
}

func (s *session) run(conn net.Conn) error {
	if s.url.Scheme == implicitTLS {
		conn = tls.Client(conn, s.tls)
	}
	c, err := smtp.NewClient(conn, s.url.Hostname())
	if err != nil {
		return err
	}
	if err := s.login(c); err != nil {
		return err
	}
	from := mailbox(s.receiver.From).Address
	s.step = "the sender " + from + ", which -from sets,"
	if err := c.Mail(from); err != nil {
		return err
	}
	refused, err := s.recipients(c)
	if err != nil {
		return err
	}
	all := len(s.receiver.To)
	if len(refused) == all {
		return refusal("the mail server refused every recipient: " + strings.Join(refused, ", "))
	}
	if err := s.data(c, conn); err != nil {
		return err
	}
	if len(refused) > 0 {
		return PartialError(fmt.Sprintf("the mail server took the message for %d of %d recipients, and refused %s",
			all-len(refused), all, strings.Join(refused, ", ")))
	}
	return nil
}

// data sends the message, and ends the session.
func (s *session) data(c *smtp.Client, conn net.Conn) error {
	s.step = "the message"
	w, err := c.Data()
	if err != nil {
		return err
	}
	if _, err := w.Write(letter(s.receiver, s.message)); err != nil {
		return err
	}
	if s.message.Status != Test { // not for test messages: a user is waiting, and they are not retried
		_ = conn.SetDeadline(time.Now().Add(scanTime))
	}
	switch err := w.Close(); {
	case os.IsTimeout(err):
		return refusal("the mail server has not confirmed the message in time; it may still deliver it")
	case err != nil:
		return err
	}
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_ = c.Quit() // the message has been accepted
	return nil
}

// recipients names each recipient to the server, and describes those that it has refused.
func (s *session) recipients(c *smtp.Client) (refused []string, err error) {
	for _, recipient := range s.receiver.To {
		to := mailbox(recipient).Address
		s.step = "the recipient " + to
		err := c.Rcpt(to)
		if reply := new(textproto.Error); errors.As(err, &reply) && reply.Code != closing {
			refused = append(refused, to+" "+s.quote(reply))
		} else if err != nil {
			return nil, err
		}
	}
	return refused, nil
}

func (s *session) login(c *smtp.Client) error {
	// Greet with the sender's domain, because many mail servers reject the default, "localhost".
	if err := c.Hello(domainOf(s.receiver.From)); err != nil {
		return err
	}
	if s.url.Scheme == startTLS {
		if offered, _ := c.Extension("STARTTLS"); !offered {
			return refusal("the mail server does not offer STARTTLS: use smtps:// for port 465, or smtp+plain:// for a relay without TLS")
		}
		if err := c.StartTLS(s.tls); err != nil {
			return err
		}
	}
	if s.url.User == nil {
		return nil
	}
	s.step = "the user name or password"
	password := s.password()
	_, offer := c.Extension("AUTH")
	switch mechanisms := strings.Fields(strings.ToUpper(offer)); {
	case slices.Contains(mechanisms, "PLAIN"):
		return c.Auth(smtp.PlainAuth("", s.url.User.Username(), password, s.url.Hostname()))
	case slices.Contains(mechanisms, "LOGIN"):
		return c.Auth(&loginAuth{answers: []string{s.url.User.Username(), password}})
	}
	return refusal("the mail server offers neither AUTH PLAIN nor AUTH LOGIN: leave the user out of the URL if it needs no login")
}

// loginAuth is the mechanism LOGIN, which net/smtp lacks and Microsoft's servers require.
type loginAuth struct{ answers []string }

func (*loginAuth) Start(*smtp.ServerInfo) (string, []byte, error) { return "LOGIN", nil, nil }

func (a *loginAuth) Next(_ []byte, more bool) ([]byte, error) {
	if !more {
		return nil, nil
	}
	if len(a.answers) == 0 {
		return nil, refusal("the mail server asks for more than a user name and a password")
	}
	answer := a.answers[0]
	a.answers = a.answers[1:]
	return []byte(answer), nil
}

// mailbox parses an address that Prepare has checked.
func mailbox(text string) *mail.Address {
	parsed, _ := mail.ParseAddress(text)
	return cmp.Or(parsed, &mail.Address{Address: text})
}

// headerAddress encodes the name in an address.
func headerAddress(text string) string {
	if box := mailbox(text); box.Address != text {
		return box.String()
	}
	return text
}

func domainOf(text string) string {
	address := mailbox(text).Address
	return address[strings.LastIndex(address, "@")+1:]
}

// letter returns the complete email, with its headers.
func letter(r *alert.Receiver, m *Message) []byte {
	var b bytes.Buffer
	for _, field := range [][2]string{
		{"From", headerAddress(r.From)},
		{"To", strings.Join(seq.Map(r.To, headerAddress), ",\r\n ")},
		{"Subject", strings.ReplaceAll(headerText(m.title()), "?= =?", "?=\r\n =?")},
		{"Date", time.Now().Format(time.RFC1123Z)},
		{"Message-ID", fmt.Sprintf("<%s.%s@%s>", m.ID, r.Name, domainOf(r.From))},
		{"Auto-Submitted", "auto-generated"},
		{"MIME-Version", "1.0"},
		{"Content-Type", "text/plain; charset=utf-8"},
		{"Content-Transfer-Encoding", "quoted-printable"},
	} {
		fmt.Fprintf(&b, "%s: %s\r\n", field[0], field[1])
	}
	b.WriteString("\r\n")
	w := quotedprintable.NewWriter(&b)
	_, _ = io.WriteString(w, m.body(mailLimit, verbatim)+"\n") // writing to a buffer cannot fail
	_ = w.Close()
	return b.Bytes()
}
