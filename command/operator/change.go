package operator

import (
	"flag"
	"strconv"

	"github.com/steppe-project/steppe/model"
)

// choice registers a true-or-false option. *into stays nil if the option is not given.
func choice(fs *flag.FlagSet, into **bool, name, usage string) {
	fs.Func(name, "`true or false`: "+usage, func(text string) error {
		v, err := strconv.ParseBool(text)
		if err != nil {
			return model.Errorf(model.CodeInvalid, "it is neither true nor false")
		}
		*into = &v
		return nil
	})
}

// amount registers a flag for a whole number that stays nil when it is not given.
func amount(fs *flag.FlagSet, into **uint64, name, usage string) {
	fs.Func(name, usage, func(text string) error {
		v, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return model.Errorf(model.CodeInvalid, "it is not a whole number, 0 or more")
		}
		*into = &v
		return nil
	})
}

// errNothing returns the error for a set-config command without any setting.
func errNothing(command string) error {
	return model.Errorf(model.CodeInvalid, "nothing to change: give at least one setting; steppe %s -h lists them", command)
}

// errChanged returns the error for a failed compare-and-set.
func errChanged() error {
	return model.Errorf(model.CodeConflict, "somebody else has changed the configuration: nothing was changed; check it and try again")
}
