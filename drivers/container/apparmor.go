package container

import (
	"errors"
	"fmt"
	"os/exec"
	"sync"

	profiles "github.com/moby/profiles/apparmor"
	"github.com/opencontainers/runc/libcontainer/apparmor"
)

const (
	// defaultProfile has the rules of Docker's profile.
	defaultProfile = "steppe-default"
	// dockerProfile is Docker's name for the default profile, which job files written for Docker may use.
	dockerProfile = "docker-default"
	unconfined    = "unconfined"
)

// appArmor gives access to the machine's AppArmor. Tests replace its functions.
type appArmor struct {
	enabled   func() bool
	hasParser func() bool
	isLoaded  func(profile string) (bool, error)
	install   func(profile string) error

	installing sync.Mutex
}

func hostAppArmor() *appArmor {
	return &appArmor{
		enabled: apparmor.IsEnabled, isLoaded: profiles.IsLoaded, install: profiles.InstallDefault,
		hasParser: func() bool {
			_, err := exec.LookPath("apparmor_parser")
			return err == nil
		},
	}
}

var errNoParser = errors.New("apparmor_parser is missing: install the package apparmor")

// profileFor chooses the profile of a task; "" leaves it unconfined.
func (a *appArmor) profileFor(t *taskConfig) (profile, warning string, err error) {
	named := t.apparmor != "" && t.apparmor != defaultProfile && t.apparmor != dockerProfile
	switch {
	case t.apparmor == unconfined, t.apparmor == "" && t.privileged, !named && !a.enabled():
		return "", "", nil
	case !a.enabled():
		return "", "", fmt.Errorf("the AppArmor profile %q cannot be applied: this node has no AppArmor; "+
			"constrain the job to nodes with ${attr.driver.docker.apparmor} = true", t.apparmor)
	case named:
		if loaded, err := a.isLoaded(t.apparmor); err == nil && !loaded {
			return "", "", fmt.Errorf("the AppArmor profile %q is not loaded on this node: load it with `apparmor_parser -r FILE`", t.apparmor)
		}
		return t.apparmor, "", nil
	}
	if err := a.loadDefault(); err != nil {
		return "", "the task runs without an AppArmor profile: " + err.Error(), nil
	}
	return defaultProfile, "", nil
}

// loadDefault loads the default profile if it is missing. It runs before each task starts, and not once at
// startup, because compiling the profile takes a tenth of a second and an operator's aa-remove-unknown can unload
// it at any time.
func (a *appArmor) loadDefault() error {
	a.installing.Lock()
	defer a.installing.Unlock()
	loaded, err := a.isLoaded(defaultProfile)
	switch {
	case err != nil || loaded:
		return err
	case !a.hasParser():
		return errNoParser
	}
	return a.install(defaultProfile)
}

// problem says why containers get no profile on a machine that has AppArmor.
func (a *appArmor) problem() error {
	if !a.enabled() {
		return nil
	}
	loaded, err := a.isLoaded(defaultProfile)
	if err == nil && !loaded && !a.hasParser() {
		return errNoParser
	}
	return err
}
