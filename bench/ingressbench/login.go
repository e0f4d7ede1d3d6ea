package main

import (
	"context"
	"crypto/ed25519"
	"errors"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/routing"
)

// startWithLogin starts a proxy whose route admits only teammates.
func (b *bench) startWithLogin(ctx context.Context, pair *routing.KeyPair) (s subject, err error) {
	const word, accessor, rights = "random", "5ec2e700-0000-4000-8000-000000000001", "rights"
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return s, err
	}
	key := &model.SigningKey{KeyID: accessor, Algorithm: model.SigningEdDSA, Public: public}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: jose.JSONWebKey{Key: private, KeyID: key.KeyID}}, nil)
	if err != nil {
		return s, err
	}
	signed, err := jwt.Signed(signer).Claims(pass.Claims{
		Claims: jwt.Claims{Subject: accessor, Audience: jwt.Audience{pass.URL(hostName(0))}, Expiry: jwt.NewNumericDate(time.Now().Add(time.Hour))},
		Name:   "a teammate", Roles: []string{"team-developer"},
		Proof: &pass.Proof{Token: accessor, Rights: rights, Namespace: "default", Reads: true, State: acl.Digest(word)},
	}).Serialize()
	if err != nil {
		return s, err
	}
	s = subject{name: "login", routes: 1, port: 9050, cookie: "__Host-steppe-app=" + word + "." + signed}
	t := tableOf(s, pair)
	t.Entries[0].Route.Login = &model.RouteLogin{}
	page := new(routing.Settings).LoginEntries()[0]
	page.JobID = routing.LoginID
	t.Entries = append(t.Entries, page)
	t.Logins = &routing.Logins{Keys: []*model.SigningKey{key}, Members: map[string]string{accessor: rights}}
	if s.pid, err = b.startSteppe(ctx, s, t); err != nil {
		return s, err
	}
	stranger := s
	stranger.cookie = ""
	if _, err := b.load(ctx, stranger, secure); err == nil {
		return s, errors.New("the route with a login admits everybody")
	}
	return s, nil
}
