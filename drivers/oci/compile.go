//go:build seccomp

package oci

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"

	"github.com/opencontainers/runc/libcontainer/configs"
	seccomp "github.com/seccomp/libseccomp-golang"
	"golang.org/x/sys/unix"
)

var comparisons = map[configs.Operator]seccomp.ScmpCompareOp{
	configs.EqualTo: seccomp.CompareEqual, configs.NotEqualTo: seccomp.CompareNotEqual,
	configs.GreaterThan: seccomp.CompareGreater, configs.GreaterThanOrEqualTo: seccomp.CompareGreaterEqual,
	configs.LessThan: seccomp.CompareLess, configs.LessThanOrEqualTo: seccomp.CompareLessOrEqual,
	configs.MaskEqualTo: seccomp.CompareMaskedEqual,
}

// binaryTree is the level of libseccomp's optimization that finds a call by bisection.
const binaryTree = 2

// compile makes the kernel's program of a profile, which libcontainer can only load.
func compile(profile *configs.Seccomp) ([]byte, error) {
	otherwise := action(profile.DefaultAction, profile.DefaultErrnoRet)
	filter, err := seccomp.NewFilter(otherwise)
	if err != nil {
		return nil, err
	}
	defer filter.Release()
	for _, name := range profile.Architectures {
		arch, err := seccomp.GetArchFromString(name)
		if err == nil {
			err = filter.AddArch(arch)
		}
		if err != nil {
			return nil, fmt.Errorf("architecture %s: %w", name, err)
		}
	}
	_ = filter.SetOptimize(binaryTree) // it only saves time
	var newest seccomp.ScmpSyscall
	for _, rule := range profile.Syscalls {
		call, err := seccomp.GetSyscallFromName(rule.Name)
		act := action(rule.Action, rule.ErrnoRet)
		if err != nil || act == otherwise { // a call that libseccomp does not know stays denied
			continue
		}
		newest = max(newest, call)
		var conditions []seccomp.ScmpCondition
		for _, a := range rule.Args {
			conditions = append(conditions, seccomp.ScmpCondition{Argument: a.Index, Op: comparisons[a.Op], Operand1: a.Value, Operand2: a.ValueTwo})
		}
		if err := filter.AddRuleConditional(call, act, conditions); err != nil {
			return nil, fmt.Errorf("rule for %s: %w", rule.Name, err)
		}
	}
	return export(filter, uint32(newest))
}

// action knows the two kinds that the default profile has.
func action(a configs.Action, errno *uint) seccomp.ScmpAction {
	switch {
	case a == configs.Allow:
		return seccomp.ActAllow
	case errno != nil:
		return seccomp.ActErrno.SetReturnCode(int16(*errno))
	}
	return seccomp.ActErrno.SetReturnCode(int16(unix.EPERM))
}

// privateCalls is where the numbers begin that ARM and x32 have for themselves.
const privateCalls = 0x0f0000

// export puts a check before the filter's program: calls newer than the profile fail with
// ENOSYS, because a C library falls back to older ones on that, and not on EPERM.
// New calls have the same numbers on all architectures.
func export(filter *seccomp.ScmpFilter, newest uint32) ([]byte, error) {
	fd, err := unix.MemfdCreate("filter", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	f := os.NewFile(uintptr(fd), "filter")
	defer f.Close()
	err = binary.Write(f, binary.NativeEndian, []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the call's number
		{Code: unix.BPF_JMP | unix.BPF_JGT | unix.BPF_K, K: newest, Jf: 2},
		{Code: unix.BPF_JMP | unix.BPF_JGE | unix.BPF_K, K: privateCalls, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
	})
	if err != nil {
		return nil, err
	}
	if err := filter.ExportBPF(f); err != nil {
		return nil, err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	return io.ReadAll(f)
}
