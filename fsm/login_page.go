package fsm

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/routing"
)

// deriveLoginPage gives the login page a route while another route needs it, and reports whether that has changed anything.
func (x *tx) deriveLoginPage() bool {
	var entries []*routing.Entry
	if x.HasLogins() {
		entries = x.Txn.IngressSettings().LoginEntries()
	}
	return x.putEntries(model.DefaultNamespace, routing.LoginID, entries)
}

// moveLoginPage follows a new host name in the settings. It fails if somebody has chosen one that a route has.
func (x *tx) moveLoginPage(chosen bool) error {
	host := x.Txn.IngressSettings().LoginHost()
	for e := range x.RoutesOfHost(host) {
		if !e.IsLoginPage() && (chosen || x.HasLogins()) {
			return model.Errorf(model.CodeConflict, "login: %s has routes, and the login page needs a host name to itself: choose another", host)
		}
	}
	if x.deriveLoginPage() {
		x.retryConflicts()
	}
	return nil
}

// requireLoginPage refuses a route with a login that nobody could pass.
func (x *tx) requireLoginPage(e *routing.Entry) error {
	const choose = "steppe ingress set -login login.example.com"
	switch page := x.LoginPage(); {
	case e.Route.Login == nil || !e.Served():
		return nil
	case x.ACLSettings() == nil:
		return model.Errorf(model.CodeConflict,
			"the login of %s is for teammates, and this cluster has no access control: see steppe acl bootstrap -help", e.Host)
	case page == "":
		return model.Errorf(model.CodeConflict, "the login of %s needs the login page, whose host name a route has: give it another, with %s", e.Host, choose)
	case reach.OfHost(page) == reach.Machines && reach.OfHost(e.Host) != reach.Machines:
		return model.Errorf(model.CodeConflict, "the login of %s needs a host name for the cluster's login page: point one at the cluster, and run %s",
			e.Host, choose)
	}
	return nil
}
