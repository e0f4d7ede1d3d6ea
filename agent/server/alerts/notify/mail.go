package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"mime/quotedprintable"
	"net"
	"net/smtp"
	"net/textproto"
	"net/url"
	"slices"
	"strings"
	"time"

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
	// maxReplies limits all that a mail server may say in one session.
	maxReplies = 256 << 10
	// closing is the code with which a mail server ends the session, whatever it was asked.
	closing = 421
)

// refusal is an error in Steppe's own words, which is safe to show.
type refusal string

func (r refusal) Error() string { return string(r) }

// sendMail trusts the authorities in roots, or the machine's if it is nil.
func sendMail(ctx context.Context, r *alert.Receiver, m *Message, roots *x509.CertPool) error {
	u, err := url.Parse(r.URL)
	if err != nil {
		return errors.New("its URL is not valid")
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), mailPorts[u.Scheme])))
	if err != nil {
		return describe(ctx, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	s := &session{url: u, receiver: r, tls: &tls.Config{ServerName: u.Hostname(), RootCAs: roots}, step: "the connection"}
	err = s.run(boundedConn{conn, io.LimitReader(conn, maxReplies)}, letter(r, m))
	var reply *textproto.Error
	switch {
	case err == nil || errors.As(err, new(refusal)) || errors.As(err, new(PartialError)):
		return err
	case errors.As(err, &reply): // its text may repeat the login, and often has an ID that changes
		return fmt.Errorf("the mail server refused %s with code %d", s.step, reply.Code)
	}
	return describe(ctx, err)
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
	tls      *tls.Config
	step     string // what the server was last asked to accept
}

func (s *session) run(conn net.Conn, text []byte) error {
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
	s.step = "the sender " + s.receiver.From
	if err := c.Mail(s.receiver.From); err != nil {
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
	s.step = "the message"
	w, err := c.Data()
	if err != nil {
		return err
	}
	if _, err := w.Write(text); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	_ = c.Quit() // the message has been accepted
	if len(refused) > 0 {
		return PartialError(fmt.Sprintf("the mail server took the message for %d of %d recipients, and refused %s", all-len(refused), all, strings.Join(refused, ", ")))
	}
	return nil
}

// recipients names each recipient to the server, and describes those that it has refused.
func (s *session) recipients(c *smtp.Client) (refused []string, err error) {
	for _, to := range s.receiver.To {
		s.step = "the recipient " + to
		err := c.Rcpt(to)
		if reply := new(textproto.Error); errors.As(err, &reply) && reply.Code != closing {
			refused = append(refused, fmt.Sprintf("%s with code %d", to, reply.Code))
		} else if err != nil {
			return nil, err
		}
	}
	return refused, nil
}

func (s *session) login(c *smtp.Client) error {
	// Many servers refuse the default, "localhost".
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
	password, _ := s.url.User.Password()
	password = cmp.Or(s.receiver.Secret, password)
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

func domainOf(address string) string { return address[strings.LastIndex(address, "@")+1:] }

// letter is the message with its headers.
func letter(r *alert.Receiver, m *Message) []byte {
	var b bytes.Buffer
	for _, field := range [][2]string{
		{"From", r.From},
		{"To", strings.Join(r.To, ",\r\n ")},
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
	_, _ = io.WriteString(w, m.body(mailLimit, verbatim)+"\n") // a buffer takes all
	_ = w.Close()
	return b.Bytes()
}
