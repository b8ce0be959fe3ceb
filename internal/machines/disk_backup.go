// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"evensong/internal/shared/backupfile"
)

// maxSilence ends a backup or a restore in which no byte moves. It is as long as in a transfer.
const maxSilence = 2 * time.Minute

var errSilence = errors.New("timed out after two minutes without data")

func (o *DiskObject[Op, R]) Backup(ctx context.Context, w io.Writer) error {
	var f *diskCopy
	var write func(io.Writer) error
	err := o.run.use(ctx, func(serving *diskCopy) (err error) {
		f = serving
		write, err = f.freezeLatest(ctx)
		return err
	})
	if err != nil {
		return o.failed("back up", err)
	}
	from, to := io.Pipe()
	go func() {
		defer f.freezing.unlock()
		to.CloseWithError(write(to))
	}()
	return o.failed("back up", f.relay(ctx, w, from, to))
}

// freezeLatest returns a function that writes a backup. On success, the caller must call that function, and then
// unlock freezing.
func (f *diskCopy) freezeLatest(ctx context.Context) (func(io.Writer) error, error) {
	err := f.explain(f.awaitLatest(ctx))
	if err == nil {
		err = f.acquire(ctx, f.freezing)
	}
	if err != nil {
		return nil, err
	}
	mark, write, err := f.freeze(ctx, 0)
	if err != nil {
		f.freezing.unlock()
		return nil, cmp.Or(f.unusable(), err)
	}
	return func(w io.Writer) error {
		return guarded("write the snapshot", func() error { return backupfile.Write(w, mark.String(), write) })
	}, nil
}

// acquire locks the semaphores in their order, unless ctx or the copy ends first. It then holds none.
func (f *diskCopy) acquire(ctx context.Context, all ...semaphore) error {
	if len(all) == 0 {
		return f.why()
	}
	select {
	case all[0] <- struct{}{}:
	case <-f.ended:
		return f.why()
	case <-ctx.Done():
		return f.explain(ctx.Err())
	}
	err := f.acquire(ctx, all[1:]...)
	if err != nil {
		all[0].unlock()
	}
	return err
}

// relay copies a backup between the caller's stream and a pipe to the store, and closes that pipe. The store thus gets
// an error at the end of ctx or of the copy, even if the caller's stream hangs.
func (f *diskCopy) relay(ctx context.Context, to io.Writer, from io.Reader, pipe *io.PipeWriter) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() {
		pipe.CloseWithError(fmt.Errorf("interrupted: %w", context.Cause(ctx))) // the cause can be io.EOF
	})()
	defer context.AfterFunc(f.ctx, func() { cancel(f.why()) })()
	silence := time.AfterFunc(maxSilence, func() { cancel(errSilence) })
	defer silence.Stop()
	err = errors.New("the stream of the caller has panicked")
	defer func() { pipe.CloseWithError(err) }()
	_, failure := io.Copy(watchedWriter{to, silence}, from)
	if failure != nil {
		failure = cmp.Or(context.Cause(ctx), failure)
	}
	return failure
}

// A watchedWriter postpones a timer with each write.
type watchedWriter struct {
	w       io.Writer
	silence *time.Timer
}

func (w watchedWriter) Write(b []byte) (int, error) {
	w.silence.Reset(maxSilence)
	return w.w.Write(b)
}
