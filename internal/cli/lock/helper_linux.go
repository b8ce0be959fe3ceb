// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"evensong/internal/cli"
)

// The names of the helper processes. They lack the name and the arguments of this program, so that "pkill evensong"
// reaches only the stand-in.
const (
	holderName = "job-holder"
	keeperName = "job-keeper"
)

// ownProgram is the executable of this process, also after an upgrade has replaced the file.
const ownProgram = "/proc/self/exe"

// A message goes from a process to its helper, or back.
type message struct {
	Args     [][]byte       `json:",omitempty"` // first message: the command line, which need not be UTF-8
	KillTime time.Duration  `json:",omitempty"` // first message to the keeper
	Env      []string       `json:",omitempty"` // second message to the keeper: further variables for the command
	Until    time.Duration  `json:",omitempty"` // the lease ends then, by [monotonic]
	Signal   syscall.Signal `json:",omitempty"`
	ToGroup  bool           `json:",omitempty"` // Signal is a [groupSignal]
	Lost     bool           `json:",omitempty"` // the lock is lost
	Status   int            `json:",omitempty"` // the keeper's answer: the exit status
	Error    string         `json:",omitempty"` // the keeper's answer: why the command did not start
}

// A link is a socket between a process and its helper. It closes when one of them dies.
type link struct {
	file *os.File
	in   *json.Decoder
}

func newLink(fd int) *link {
	f := os.NewFile(uintptr(fd), "link")
	return &link{f, json.NewDecoder(f)}
}

// send may be called concurrently. It ignores errors, because receive and wait report the end of the other process.
func (l *link) send(m message) { _ = json.NewEncoder(l.file).Encode(m) }

func (l *link) receive() (m message, err error) {
	err = l.in.Decode(&m)
	return m, err
}

// init turns this process into a helper if it has the name of one. So each program with this package can be its own
// helper, a test too. The holder goes on to main, with the command line of the stand-in.
func init() {
	os.Args = undisguise(os.Args)
	if len(os.Args) != 2 || os.Args[0] != holderName && os.Args[0] != keeperName {
		return
	}
	name := os.Args[0]
	l, first, err := becomeHelper(name, os.Args[1])
	if err != nil {
		fmt.Fprintf(os.Stderr, "evensong: %s: %v\n", name, err)
		os.Exit(cli.ExitFailure)
	}
	var args []string
	for _, arg := range first.Args {
		args = append(args, string(arg))
	}
	if name == keeperName {
		l.send(keep(l, args, first))
		syscall.Exit(0) // os.Exit takes a second with the race detector
	}
	os.Args, standIn = args, listenToStandIn(l)
}

// becomeHelper names this process, makes it adopt orphans, and reads the first message.
func becomeHelper(name, descriptor string) (*link, message, error) {
	fd, err := strconv.Atoi(descriptor)
	if err != nil {
		return nil, message{}, err
	}
	syscall.CloseOnExec(fd)
	_ = os.WriteFile("/proc/self/comm", []byte(name), 0) // only ps shows the difference
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, message{}, err
	}
	l := newLink(fd)
	first, err := l.receive()
	return l, first, err
}

// canHelp reports whether helpers can work. They need a /proc with the process numbers of this namespace: with other
// numbers, signals would reach the wrong processes. And the system must let them adopt orphans, which emulators refuse.
func canHelp() bool {
	self, _ := os.Readlink("/proc/self")
	return self == strconv.Itoa(os.Getpid()) && !nestedNamespace() && canAdopt()
}

// helper returns a command that runs this program as a helper. It gets sig when the calling thread ends.
func helper(name string, sig syscall.Signal) *exec.Cmd {
	return &exec.Cmd{Path: ownProgram, Args: []string{name}, SysProcAttr: &syscall.SysProcAttr{Pdeathsig: sig}}
}

// startHelper starts a helper, and sends it the first message with a command line.
func startHelper(c *exec.Cmd, args []string, first message) (*link, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	// The helper inherits its end under the same number. ExtraFiles would replace descriptor 3 of the user.
	c.Args = append(c.Args, strconv.Itoa(fds[1]))
	_, err = unix.FcntlInt(uintptr(fds[1]), unix.F_SETFD, 0)
	if err == nil {
		err = c.Start()
	}
	syscall.Close(fds[1])
	if err != nil {
		syscall.Close(fds[0])
		return nil, err
	}
	for _, arg := range args {
		first.Args = append(first.Args, []byte(arg))
	}
	l := newLink(fds[0])
	l.send(first)
	return l, nil
}
