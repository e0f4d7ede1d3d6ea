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

	"github.com/steppe-project/steppe/internal/seq"
)

var comparisons = map[configs.Operator]seccomp.ScmpCompareOp{
	configs.EqualTo: seccomp.CompareEqual, configs.NotEqualTo: seccomp.CompareNotEqual,
	configs.GreaterThan: seccomp.CompareGreater, configs.GreaterThanOrEqualTo: seccomp.CompareGreaterEqual,
	configs.LessThan: seccomp.CompareLess, configs.LessThanOrEqualTo: seccomp.CompareLessOrEqual,
	configs.MaskEqualTo: seccomp.CompareMaskedEqual,
}

// binaryTree is the libseccomp optimization level that looks up system calls by binary search.
const binaryTree = 2

// compile compiles a seccomp profile to BPF. libcontainer can load a profile but cannot export the program.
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
	_ = filter.SetOptimize(binaryTree) // optional: only an optimization
	var newest seccomp.ScmpSyscall
	for _, rule := range profile.Syscalls {
		call, err := seccomp.GetSyscallFromName(rule.Name)
		act := action(rule.Action, rule.ErrnoRet)
		if err != nil || act == otherwise { // a call that libseccomp does not know stays denied
			continue
		}
		newest = max(newest, call)
		conditions := seq.Map(rule.Args, func(a *configs.Arg) seccomp.ScmpCondition {
			return seccomp.ScmpCondition{Argument: a.Index, Op: comparisons[a.Op], Operand1: a.Value, Operand2: a.ValueTwo}
		})
		if err := filter.AddRuleConditional(call, act, conditions); err != nil {
			return nil, fmt.Errorf("rule for %s: %w", rule.Name, err)
		}
	}
	return export(filter, uint32(newest))
}

// action converts a seccomp action. Only allow and errno are handled, since the default profile uses no others.
func action(a configs.Action, errno *uint) seccomp.ScmpAction {
	switch {
	case a == configs.Allow:
		return seccomp.ActAllow
	case errno != nil:
		return seccomp.ActErrno.SetReturnCode(int16(*errno))
	}
	return seccomp.ActErrno.SetReturnCode(int16(unix.EPERM))
}

// privateCalls is the lowest of the system call numbers that are private to ARM and x32.
const privateCalls = 0x0f0000

// export returns the filter's BPF program with a prologue that fails system calls newer than the profile with
// ENOSYS. C libraries fall back to older calls on ENOSYS, but not on EPERM. New calls have the same numbers on all
// architectures.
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
