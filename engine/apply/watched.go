package apply

import (
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/compose"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/internal/watchdog"
)

// The parsers enforce the limits that they can. These wrappers add a watchdog for time and memory spent inside
// their libraries.

func parseWatched[T any](parse func(string, []byte, jobspec.Options) (T, error), name string, src []byte, opts jobspec.Options) (T, error) {
	return watchdog.Run(name, watchdog.JobFileTime(len(src)), func(clock *watchdog.Clock) (T, error) {
		opts.Calling = clock.At
		return parse(name, src, opts)
	})
}

func convertWatched(run func([]convert.Source, convert.Options) (*convert.Result, error),
	sources []convert.Source, o convert.Options) (*convert.Result, error) {
	size := 0
	for _, source := range sources {
		size += len(source.Data)
	}
	name := "the files"
	if len(sources) == 1 {
		name = sources[0].Name
	}
	return watchdog.Run(name, watchdog.ConversionTime(size), func(clock *watchdog.Clock) (*convert.Result, error) {
		for _, source := range sources {
			clock.AllowExpansion(convert.AliasBytes(source))
		}
		o.Exposed = offTheClock(clock, o.Exposed)
		o.Volumes = offTheClock(clock, o.Volumes)
		o.Network = askOffTheClock(clock, o.Network)
		o.Plugins = askOffTheClock(clock, o.Plugins)
		if stored := o.Stored; stored != nil {
			o.Stored = func(q convert.VolumeQuery) convert.Stored {
				defer clock.Pause()()
				return stored(q)
			}
		}
		return run(sources, o)
	})
}

// askOffTheClock pauses the watchdog's clock during a question to the agent.
func askOffTheClock[T any](clock *watchdog.Clock, ask func() T) func() T {
	if ask == nil {
		return nil
	}
	return func() T {
		defer clock.Pause()()
		return ask()
	}
}

// offTheClock pauses the watchdog's clock during an image lookup, which may wait for a pull.
func offTheClock[T any](clock *watchdog.Clock, ask func(image string) (T, bool)) func(string) (T, bool) {
	return func(image string) (T, bool) {
		defer clock.Pause()()
		return ask(image)
	}
}

// chosenComposeFiles returns the files that COMPOSE_FILE names.
func chosenComposeFiles(dir string, o convert.Options) ([]string, error) {
	return watchdog.Run("the env files of "+dir, watchdog.BaseTime, func(*watchdog.Clock) ([]string, error) {
		return compose.Files(dir, o)
	})
}
