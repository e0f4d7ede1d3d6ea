package fsm

import (
	"bytes"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// PutCertificates atomically writes and removes certificates, and sets their KeyIndex. It returns no value.
type PutCertificates struct {
	Put    []*routing.Certificate
	Delete []CertificateVersion
}

// CertificateVersion identifies the version of a certificate that the leader read.
type CertificateVersion struct {
	Host        string
	ModifyIndex uint64
}

func (c *PutCertificates) apply(x *tx) (result, error) {
	for _, next := range c.Put {
		if next == nil || next.Host == "" {
			return nil, model.Errorf(model.CodeInvalid, "a certificate needs a host")
		}
		now := x.Certificate(next.Host)
		if now == nil {
			now = &routing.Certificate{}
		}
		if now.ModifyIndex != next.ModifyIndex {
			return nil, changedMeanwhile("the certificate of " + next.Host)
		}
		next.ModifyIndex = x.index
		next.KeyIndex = now.KeyIndex
		if next.Source != now.Source || next.Key != now.Key || !bytes.Equal(next.Chain, now.Chain) {
			next.KeyIndex = x.index
		}
		x.Put(next)
	}
	for _, version := range c.Delete {
		now := x.Certificate(version.Host)
		if now == nil || now.ModifyIndex != version.ModifyIndex {
			return nil, changedMeanwhile("the certificate of " + version.Host)
		}
		x.Delete(now)
	}
	return nil, nil
}

func changedMeanwhile(what string) error {
	return model.Errorf(model.CodeConflict, "%s changed during the write; try again", what)
}

// PutIngressAuthority creates or replaces the ingress's own certificate authority. No value.
type PutIngressAuthority struct{ Authority routing.Authority }

func (c *PutIngressAuthority) apply(x *tx) (result, error) {
	var index uint64
	if now := x.IngressAuthority(); now != nil {
		index = now.ModifyIndex
	}
	next := c.Authority
	if next.ModifyIndex != index {
		return nil, changedMeanwhile("the ingress's authority")
	}
	next.ModifyIndex = x.index
	x.Put(&next)
	return nil, nil
}

// PutACMEAccount creates or replaces the cluster's account for an ACME directory URL. No value.
type PutACMEAccount struct{ Account routing.Account }

func (c *PutACMEAccount) apply(x *tx) (result, error) {
	var index uint64
	next := c.Account
	if now := x.ACMEAccount(next.Directory); now != nil {
		index = now.ModifyIndex
	}
	if next.ModifyIndex != index {
		return nil, changedMeanwhile("the ACME account")
	}
	next.ModifyIndex = x.index
	x.Put(&next)
	return nil, nil
}
