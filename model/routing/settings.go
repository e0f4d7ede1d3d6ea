package routing

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// LetsEncrypt is the default ACME directory.
const LetsEncrypt = "https://acme-v02.api.letsencrypt.org/directory"

// Limits of the settings, which every node receives.
const (
	maxTrustedProxies = 1000
	maxDirectoryCA    = 64 << 10
	maxEmail          = 254
	maxClasses        = 64
	maxClassName      = 317 // a domain, a slash and a name
)

// Attributes of a node whose ingress is enabled.
const (
	// AttrHTTPPort and AttrHTTPSPort are the configured ports. A port that is turned off has no attribute.
	AttrHTTPPort  = "steppe.ingress.http_port"
	AttrHTTPSPort = "steppe.ingress.https_port"
	// AttrProblem says why the ingress does not fully work, for instance because a job has its port.
	AttrProblem = "unique.steppe.ingress.problem"
	// AttrClosed describes a firewall that keeps visitors from the ingress. Unlike AttrProblem, it is only a warning: the sites may be
	// meant for a private network, so the node stays in DNS records, keeps the floating address, and passes an upgrade's trial.
	AttrClosed = "unique.steppe.ingress.closed"
	// AttrAddress is the one address at which the ingress listens, and AttrPublicAddress the one that a NAT forwards to it. Both are optional.
	AttrAddress       = "unique.steppe.ingress.address"
	AttrPublicAddress = "unique.steppe.ingress.public_address"
)

// Settings are the operator's choices for the ingress of the whole cluster.
type Settings struct {
	// Domain is the domain under which routes without a host get a generated name.
	Domain string
	// Email turns ACME on, and is the account's contact address.
	Email string
	// Directory is the URL of the ACME directory, or "" for LetsEncrypt. DirectoryCA holds PEM certificates for verifying it,
	// if the system's CAs do not trust it.
	Directory   string
	DirectoryCA string
	// Tags turns Traefik's and Fabio's service tags into routes.
	Tags bool
	// TrustedProxies are the addresses and ranges from which forwarded headers and the PROXY protocol are trusted.
	TrustedProxies []string
	AccessLog      bool
	// FloatingAddress is an IPv4 address that one healthy node holds. A write without it or without Binding keeps the stored one,
	// so that a program which does not know them cannot remove them. An empty value removes it.
	FloatingAddress *string  `msg:",omitempty" json:",omitempty"`
	Binding         *Binding `msg:",omitempty" json:",omitempty"`
	// Classes names the IngressClasses, GatewayClasses and loadBalancerClasses of other controllers that Steppe serves in their
	// place. A write without it keeps the stored list.
	Classes *[]string `msg:",omitempty" json:",omitempty"`
	// Registry is the host name at which every node's ingress serves the cluster's registry. A write without it keeps the stored
	// one.
	Registry *string `msg:",omitempty" json:",omitempty"`
	// Login is the host name of the login page, if that is not to be below Domain. A write without it keeps the stored one.
	Login *string `msg:",omitempty" json:",omitempty"`

	ModifyIndex uint64
}

// Binding ties the ACME account to an account that the user has with the authority (external account binding).
type Binding struct {
	ID string
	// Key is in base64. It is sealed in the state with BindingLabel, and in no answer.
	Key string `json:",omitempty"`
}

// BindingLabel binds the sealed key of a Binding to its purpose.
const BindingLabel = "external account binding"

// Floating returns the floating address, or "".
func (s *Settings) Floating() string {
	if s.FloatingAddress == nil {
		return ""
	}
	return *s.FloatingAddress
}

// ServedClasses returns the list of Classes.
func (s *Settings) ServedClasses() []string {
	if s.Classes == nil {
		return nil
	}
	return *s.Classes
}

// DirectoryURL returns the URL of the ACME directory.
func (s *Settings) DirectoryURL() string { return cmp.Or(s.Directory, LetsEncrypt) }

// Canonicalize normalizes the different ways in which users write the domain.
func (s *Settings) Canonicalize() {
	s.Domain = strings.TrimPrefix(strings.TrimPrefix(model.CanonicalHost(s.Domain), "*"), ".")
	if s.Registry != nil {
		s.Registry = new(model.CanonicalHost(*s.Registry))
	}
	if s.Login != nil {
		s.Login = new(model.CanonicalHost(*s.Login))
	}
}

// Validate returns an error (CodeInvalid) if canonical settings cannot be used.
func (s *Settings) Validate() error {
	err := errors.Join(s.checkDomain(), CheckEmail(s.Email), s.checkDirectory(), s.checkProxies(), s.checkClasses(), s.checkRegistry(), s.checkLogin())
	if err != nil {
		return model.Errorf(model.CodeInvalid, "%v", err)
	}
	return nil
}

func (s *Settings) checkDomain() error {
	if s.Domain == "" {
		return nil
	}
	if strings.Contains(s.Domain, "*") {
		return fmt.Errorf("domain: %q is not a domain such as apps.example.com", s.Domain)
	}
	if err := model.CheckHost(s.Domain); err != nil {
		return fmt.Errorf("domain: %w", err)
	}
	return nil
}

// CheckEmail returns an error unless the address is empty or could be an ACME account's contact.
func CheckEmail(address string) error {
	user, domain, _ := strings.Cut(address, "@")
	plausible := model.PlainName(user, maxEmail, "._+-='") && model.PlainName(domain, maxEmail, ".-") && strings.Contains(domain, ".")
	if address != "" && !plausible {
		return fmt.Errorf("email: %.80q is not one address such as ops@example.com", address)
	}
	return nil
}

func (s *Settings) checkDirectory() error {
	switch {
	case s.Directory != "" && !strings.HasPrefix(s.Directory, "https://"):
		return fmt.Errorf("directory: %.80q is not the https:// URL of an ACME directory", s.Directory)
	case strings.Contains(s.DirectoryCA, "PRIVATE KEY"):
		return errors.New("directory CA: it has a private key; give only the certificate")
	case s.DirectoryCA != "" && !strings.Contains(s.DirectoryCA, "-----BEGIN CERTIFICATE-----"):
		return errors.New("directory CA: it has no certificate in PEM format")
	case len(s.DirectoryCA) > maxDirectoryCA:
		return fmt.Errorf("directory CA: it has %d bytes, and the limit is %d; give only the directory's root", len(s.DirectoryCA), maxDirectoryCA)
	}
	return nil
}

func (s *Settings) checkProxies() error {
	if len(s.TrustedProxies) > maxTrustedProxies {
		return fmt.Errorf("trusted proxies: there are %d, and the limit is %d; use ranges", len(s.TrustedProxies), maxTrustedProxies)
	}
	for _, text := range s.TrustedProxies {
		if _, err := model.ParseAddressRange(text); err != nil {
			return fmt.Errorf("trusted proxies: %w", err)
		}
	}
	return nil
}

func (s *Settings) checkClasses() error {
	if n := len(s.ServedClasses()); n > maxClasses {
		return fmt.Errorf("classes: there are %d, and the limit is %d", n, maxClasses)
	}
	for _, name := range s.ServedClasses() {
		if !model.PlainName(name, maxClassName, "._-/") {
			return fmt.Errorf("classes: %.80q is not the name of a class, such as nginx", name)
		}
	}
	return nil
}

// HasIngress reports whether a node, which may be nil, serves routes.
func HasIngress(n *model.Node) bool {
	return n != nil && n.Attributes[AttrHTTPPort]+n.Attributes[AttrHTTPSPort] != ""
}
