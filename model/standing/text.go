package standing

import (
	"fmt"
	"strings"
	"time"
)

// linuxSignals lists the names of Linux's signals, from number 1. Tasks run on Linux, but the CLI may run on a system that
// numbers signals differently.
var linuxSignals = strings.Fields(`HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT
	CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS`)

// signalName is the name of the signal that ended a task.
func signalName(number int) string {
	if number < 1 || number > len(linuxSignals) {
		return fmt.Sprint("signal ", number)
	}
	return "SIG" + linuxSignals[number-1]
}

// Age formats a duration with at most two units, such as "3m20s".
func Age(d time.Duration) string {
	d = max(d, 0)
	switch {
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh%dm", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%dd%dh", int(d.Hours())/24, int(d.Hours())%24)
}
