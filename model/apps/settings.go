package apps

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// The kinds of setting.
const (
	KindEnv       = "env"
	KindWithheld  = "withheld" // a variable that is taken out of one of the file's templates
	KindDomain    = "domain"
	KindImage     = "image"
	KindCount     = "count"
	KindCPU       = "cpu"
	KindMemory    = "memory"
	KindAutoscale = "autoscale"
	KindRelease   = "release"

	KindVolume      = model.SettingVolume
	KindStart       = "start"
	KindHealth      = "health"
	KindPort        = "port" // source code has only the variable PORT, which its routes follow
	KindStopTimeout = "stop-timeout"
	KindRedirect    = "redirect"
	KindLogin       = "password"
	KindTeam        = "login" // only teammates are served
	KindCompress    = "compression"
	KindCPULimit    = "cpu-limit"
	KindDisposable  = "disposable"
	KindUses        = model.SettingUses
	KindOffer       = model.SettingOffer
)

// MaxSettings limits the settings of a job.
const MaxSettings = 500

// MetaProcess marks the jobs of source code, with their names in the Procfile.
const MetaProcess = "steppe.process"

// BoundMemory gives a service that has no memory limit one of at least mb.
func (u Unit) BoundMemory(mb int) {
	if fmt.Sprint(u.Task.Config[model.ConfigMemoryLimit]) == "-1" && u.Task.Resources != nil {
		u.Task.Config[model.ConfigMemoryLimit] = int64(max(mb, u.Task.Resources.MemoryMB))
	}
}

// MemoryLimitMB returns the memory limit that the unit's task asks for, or model.UnlimitedMemory.
func (u Unit) MemoryLimitMB() int { return int(u.Task.AskedMemoryLimitMB()) }

// ReserveMemory sets the memory that is reserved for the unit. Its limit stays, unless that is lower.
func (u Unit) ReserveMemory(mb int) {
	memoryMax, hard := 0, 0
	switch limit := u.MemoryLimitMB(); {
	case u.Task.Driver == footprint.RawExec, limit != model.UnlimitedMemory && limit <= mb:
	case footprint.Driver(u.Task.Driver) == footprint.Container && u.Task.Resources.MemoryMaxMB != limit:
		hard = limit // unlike memory_max, this needs no oversubscription
	default:
		memoryMax = limit
	}
	u.Set(KindMemory, fmt.Sprint(mb, memoryMax, hard))
}

// get returns a setting's value in the unit as text, which is "" for something that is absent.
func (u Unit) get(s *model.Setting) string {
	switch r := u.Task.Resources; s.Kind {
	case KindEnv:
		if value, ok := u.Task.Env[s.Name]; ok {
			return "=" + value
		}
	case KindWithheld:
		return presence(u.isTemplated(s.Name))
	case KindDomain:
		return presence(slices.Contains(u.Hosts(), s.Name))
	case KindImage:
		return u.Image()
	case KindCount:
		return strconv.Itoa(u.Group.Count)
	case KindCPU:
		return fmt.Sprint(r.CPU, r.Cores)
	case KindCPULimit:
		return fmt.Sprint(r.CPULimit)
	case KindMemory:
		limit, _ := strconv.ParseFloat(fmt.Sprint(u.Task.Config[model.ConfigMemoryLimit]), 64)
		return fmt.Sprint(r.MemoryMB, r.MemoryMaxMB, int64(limit))
	case KindAutoscale:
		return scalingText(u.Group.Scaling)
	case KindRelease:
		return ReleaseCommand(u.Job)
	case KindVolume:
		return u.getVolume(s.Name)
	case KindUses:
		return blockText(u.Group.Use(s.Name))
	case KindOffer:
		return blockText(u.Group.Offer(s.Name))
	case KindDisposable:
		return u.Task.Meta[MetaDisposable]
	case KindStart:
		return u.getStart()
	case KindHealth:
		return u.Health()
	case KindPort:
		return strconv.Itoa(u.Port())
	case KindStopTimeout:
		return u.Task.KillTimeout.String()
	case KindRedirect, KindLogin, KindTeam, KindCompress:
		return u.Rule(s.Kind, s.Name)
	}
	return ""
}

// present is the value of a setting that is either there or absent.
const present = "present"

func presence(there bool) string {
	if there {
		return present
	}
	return ""
}

func scalingText(p *model.ScalingPolicy) string {
	if p == nil {
		return ""
	}
	spec := *p
	spec.ID, spec.Namespace, spec.Target, spec.CreateIndex, spec.ModifyIndex = "", "", nil, 0, 0
	if len(spec.Policy) == 0 {
		spec.Policy = nil
	}
	return jsonText(spec)
}

// put writes a value in the form of get. A malformed number becomes 0, which validation then judges.
func (u Unit) put(s *model.Setting, value string) {
	if u.get(s) == value {
		return
	}
	var a, b, c int
	_, _ = fmt.Sscan(value, &a, &b, &c)
	switch r := u.Task.Resources; s.Kind {
	case KindEnv:
		putIf(&u.Task.Env, s.Name, strings.TrimPrefix(value, "="), value != "")
	case KindWithheld:
		u.withhold(s.Name)
	case KindDomain:
		if value == "" {
			u.removeHost(s.Name)
		} else {
			u.addHost(s)
		}
	case KindImage:
		seq.Put(&u.Task.Config, "image", any(value))
	case KindCount:
		u.Group.Count = u.Group.ClampCount(a)
	case KindCPU:
		r.CPU, r.Cores = a, b
	case KindCPULimit:
		r.CPULimit, _ = strconv.ParseFloat(value, 64)
	case KindMemory:
		r.MemoryMB, r.MemoryMaxMB = a, b
		putIf[any](&u.Task.Config, model.ConfigMemoryLimit, int64(c), c != 0)
	case KindAutoscale:
		u.Group.Scaling = nil
		_ = json.Unmarshal([]byte(value), &u.Group.Scaling) // "" leaves the group without a policy
		u.Group.Count = u.Group.ClampCount(u.Group.Count)
	case KindRelease:
		putIf(&u.Job.Meta, MetaRelease, value, value != "")
	case KindVolume:
		u.putVolume(s.Name, value)
	case KindUses:
		u.Group.Uses = withBlock(u.Group.Uses, u.Group.Use(s.Name), value)
	case KindOffer:
		u.Group.Offers = withBlock(u.Group.Offers, u.Group.Offer(s.Name), value)
	case KindDisposable:
		putIf(&u.Task.Meta, MetaDisposable, value, value != "")
	case KindStart:
		u.putStart(value)
	case KindHealth:
		u.putHealth(value)
	case KindPort:
		u.movePort(a)
	case KindStopTimeout:
		u.Task.KillTimeout, _ = time.ParseDuration(value)
	case KindRedirect, KindLogin, KindTeam, KindCompress:
		u.putRule(s.Kind, s.Name, value)
	}
}

// putIf sets a key if it is wanted, and deletes it otherwise.
func putIf[V any](m *map[string]V, key string, value V, wanted bool) {
	delete(*m, key)
	if wanted {
		seq.Put(m, key, value)
	} else if len(*m) == 0 {
		*m = nil
	}
}

// Setting returns one of the unit's settings, or nil.
func (u Unit) Setting(kind, name string) *model.Setting {
	ofGroup := kind == KindCount || kind == KindAutoscale || kind == KindDomain || kind == KindUses || kind == KindOffer || IsRule(kind)
	for _, s := range u.Job.Settings {
		if s.Kind == kind && s.Name == name && (kind == KindRelease || s.Group == u.Group.Name && (ofGroup || s.Task == u.Task.Name)) {
			return s
		}
	}
	return nil
}

// Mark makes a value a setting. Call it before the value changes, because it records the file's.
func (u Unit) Mark(kind, name string) *model.Setting {
	s := u.Setting(kind, name)
	if s == nil {
		s = &model.Setting{Group: u.Group.Name, Task: u.Task.Name, Kind: kind, Name: name}
		s.File = u.get(s)
		u.Job.Settings = append(u.Job.Settings, s)
	}
	s.Inherited = false
	return s
}

// Adopt gives the unit a setting of another, with its value. The caller copies the value of a secret.
func (u Unit) Adopt(from Unit, s *model.Setting) {
	own := u.Mark(s.Kind, s.Name)
	own.Secret, own.Harmless, own.Database, own.Part, own.Build = s.Secret, s.Harmless, s.Database, s.Part, s.Build
	own.Sourced = s.Sourced
	u.put(own, from.get(s))
}

// Settings returns the settings that were made for the unit's task.
func (u Unit) Settings() []*model.Setting {
	return seq.Select(u.Job.Settings, func(s *model.Setting) bool { return s.Group == u.Group.Name && s.Task == u.Task.Name })
}

// Set sets a value that has no name, such as the image, the count, the CPU in MHz, the memory in MB or the release command.
func (u Unit) Set(kind, value string) { u.put(u.Mark(kind, ""), value) }

// Unset ends a setting, and brings back the file's value.
func (u Unit) Unset(s *model.Setting) {
	u.put(s, s.File)
	u.Job.Settings = slices.DeleteFunc(u.Job.Settings, func(other *model.Setting) bool { return other == s })
}

// IsAsInFile reports whether a setting has the value that the file has too.
func (u Unit) IsAsInFile(s *model.Setting) bool { return u.get(s) == s.File }

// TakeFromFile gives the unit the value that the file of another has for a setting without a name, as a new version of its own file
// would. If the unit has that setting, its value stays.
func (u Unit) TakeFromFile(from Unit, kind string) {
	value := from.get(&model.Setting{Kind: kind})
	if s := from.Setting(kind, ""); s != nil {
		value = s.File
	}
	if s := u.Setting(kind, ""); s != nil {
		s.File = value
		return
	}
	u.put(&model.Setting{Kind: kind}, value)
}

// Describe names a setting for people, without the value of a variable.
func Describe(s *model.Setting) string {
	switch {
	case s.Secret:
		return "secret " + s.Name
	case s.Kind == KindEnv || s.Kind == KindWithheld:
		return "variable " + s.Name
	case s.Kind == KindRelease || s.Kind == KindStart:
		return s.Kind + " command"
	case s.Kind == KindHealth:
		return "health path"
	case s.Kind == KindDisposable:
		return "disposable paths"
	case IsRule(s.Kind):
		return s.Kind + " of " + s.Name
	}
	return strings.TrimSpace(s.Kind + " " + s.Name)
}
