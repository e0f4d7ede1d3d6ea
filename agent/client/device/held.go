package device

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/steppe-project/steppe/drivers/device/cdi"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
)

// holdings maps the qualified names of a running task's CDI devices to the hardware identities that they had when the task
// started. The scheduler knows only names, and a regenerated CDI file may assign them to different cards.
type holdings map[string]string

// Hold marks a running task's granted devices as in use until release is called. For a restored task, it uses the identities
// that the agent's previous run saved. Call it only after Ready is closed.
func (s *Set) Hold(task string, granted []*model.AllocatedDeviceResource, restored bool) (release func()) {
	s.mu.Lock()
	held := s.heldBefore[task]
	delete(s.heldBefore, task)
	if !restored || held == nil {
		held = holdings{}
		for _, want := range granted {
			for _, id := range want.DeviceIDs {
				if name := s.catalog.Qualified(want.Vendor, want.Type, id); name != "" && want.Name == cdi.Name {
					held[name] = s.catalog.Identity(name)
				}
			}
		}
	}
	s.mu.Unlock()
	s.countUsers(granted, 1)
	if len(held) == 0 {
		return func() { s.countUsers(granted, -1) }
	}
	s.update(func() { s.held[task] = &held })
	s.saveHeld()
	return func() {
		s.countUsers(granted, -1)
		s.update(func() {
			if s.held[task] == &held { // if the task has restarted, keep its newer entry
				delete(s.held, task)
			}
		})
		s.saveHeld()
	}
}

func (s *Set) countUsers(granted []*model.AllocatedDeviceResource, change int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, want := range granted {
		if p, _ := s.owner(want.Vendor, want.Type, want.Name); p != nil {
			p.users = max(0, p.users+change)
		}
	}
}

// heldAsOther returns an error if the card with this qualified name is already in use by a task under a different name. The caller holds mu.
func (s *Set) heldAsOther(name string) error {
	identity := s.catalog.Identity(name)
	for _, held := range s.held {
		for other, was := range *held {
			if other != name && was == identity {
				return fmt.Errorf("a running task has this device as %s, its name before the CDI file changed: restart or stop that task", other)
			}
		}
	}
	return nil
}

func (s *Set) heldFile() string { return s.cfg.File + ".held" }

func (s *Set) loadHeld() {
	data, err := os.ReadFile(s.heldFile())
	if err == nil {
		err = json.Unmarshal(data, &s.heldBefore)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.cfg.Logger.Warn("the record of the devices in use is damaged, and the present CDI files count", "file", s.heldFile(), "error", err)
	}
}

func (s *Set) saveHeld() {
	s.saving.Lock()
	defer s.saving.Unlock()
	s.mu.Lock()
	data, err := json.Marshal(s.held)
	s.mu.Unlock()
	if err == nil {
		err = durable.WriteFile(s.heldFile(), data, 0o600)
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot record the devices in use", "error", err)
	}
}
