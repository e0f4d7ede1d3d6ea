package base

import (
	"fmt"
	"strings"
)

// linuxSignals are the signals from 1 on. Tasks run on Linux, whose numbers differ from
// those of the system that runs the command line.
var linuxSignals = strings.Fields(`HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT
	CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS`)

// signalName is the name of the signal that ended a task.
func signalName(number int) string {
	if number < 1 || number > len(linuxSignals) {
		return fmt.Sprint("signal ", number)
	}
	return "SIG" + linuxSignals[number-1]
}
