package proposal

import (
	"errors"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// Conceal returns a refusal of the state machine without the names that a caller may not read. err may be nil.
func Conceal(who *acl.Principal, err error) error {
	if foreign, ok := errors.AsType[*fsm.ForeignError](err); ok && !who.May(acl.Namespace, foreign.Namespace, acl.ReadJob) {
		return model.Errorf(foreign.Full.Code, "%s", foreign.Public)
	}
	return err
}
