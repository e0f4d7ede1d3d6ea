package git

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"net"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

// logIn connects with a pinned key to a server that has the given host keys.
func logIn(t *testing.T, pinned ssh.Signer, keys ...ssh.Signer) error {
	config := &ssh.ServerConfig{NoClientAuth: true}
	for _, key := range keys {
		config.AddHostKey(key)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			_, _, _, _ = ssh.NewServerConn(conn, config) // the client reports what fails
		}
	}()
	r, err := Parse("ssh://git@" + listener.Addr().String() + "/shop")
	if err != nil {
		t.Fatal(err)
	}
	r.HostKey, r.Login.KeySeed = keyLine(pinned.PublicKey()), make([]byte, ed25519.SeedSize)
	_, err = r.login(t.Context())
	return err
}

func TestServerMayAddAHostKey(t *testing.T) {
	must := func(private any, err error) ssh.Signer {
		key, other := ssh.NewSignerFromKey(private)
		if err := errors.Join(err, other); err != nil {
			t.Fatal(err)
		}
		return key
	}
	keys := []ssh.Signer{
		must(rsa.GenerateKey(rand.Reader, 2048)), must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader)), signer(make([]byte, ed25519.SeedSize)),
	}
	for _, pinned := range keys {
		if err := logIn(t, pinned, keys...); err != nil {
			t.Errorf("with %s pinned: %v", pinned.PublicKey().Type(), err)
		}
	}
	if err := logIn(t, keys[0], keys[1:]...); err == nil || !strings.Contains(err.Error(), "host key has changed") {
		t.Errorf("without the pinned key, got %v", err)
	}
}

func TestIdentify(t *testing.T) {
	for address, want := range map[string]string{
		"git@Example.com:team/shop.git":                "example.com/team/shop/api",
		"ssh://git@example.com:2222/team/shop":         "example.com/team/shop/api",
		"https://ci:planted@example.com/team/shop.git": "example.com/team/shop/api",
		"https://example.com/others/shop/":             "example.com/others/shop/api",
		"/srv/shop.git":                                "",
	} {
		if got := Identify(address, "api/"); got != want {
			t.Errorf("%s: got %q, want %q", address, got, want)
		}
	}
}
