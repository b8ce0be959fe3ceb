// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"evensong/internal/machines"
)

// reopenPause is the time between the end of a copy and its next opening.
const reopenPause = 2 * time.Second

// KeepDiskMachine keeps a copy of a [DiskMachine] open until ctx or the space ends, and then returns the reason. When
// an opening fails or the copy stops, it logs the error, and calls [OpenDiskMachine] again after 2 s with the same
// store. So the copy continues by itself after a remedy, and an embedded daemon keeps its vote meanwhile. It also
// returns after [ErrOtherData], because only a new space can reach that data.
//
// config returns the configuration for each opening, with new Streams. If it fails or is invalid the first time,
// KeepDiskMachine returns that error. opened receives each new copy, and must not block. The Store method of an
// atomic.Pointer will do, because the calls of a stopped copy fail with its Err.
//
// KeepDiskMachine closes the copy before it returns. Close the store afterwards.
func KeepDiskMachine[Op, R any](ctx context.Context, s *Space, name string, store DiskMachine[Op, R],
	config func() (DiskConfig, error), opened func(*DiskObject[Op, R]),
) error {
	c, err := config()
	if err == nil {
		err = checkDiskConfig(name, c)
	}
	if err != nil {
		return fmt.Errorf("open state machine %q: %w", name, err)
	}
	for {
		var o *DiskObject[Op, R]
		if err == nil {
			o, err = OpenDiskMachine(ctx, s, name, store, c)
		}
		if err == nil {
			opened(o)
			select {
			case <-o.Done():
				err = o.Err()
			case <-ctx.Done():
				return errors.Join(ctx.Err(), o.Close())
			}
		}
		if errors.Is(err, ErrOtherData) {
			return err
		}
		if err := s.pauseReopening(ctx, name, err); err != nil {
			return err
		}
		c, err = config()
	}
}

// pauseReopening logs why a state machine has no copy, and waits for reopenPause. It fails if ctx or the space ends.
func (s *Space) pauseReopening(ctx context.Context, name string, why error) error {
	if ctx.Err() == nil && s.closure() == nil {
		s.logger().Error("the copy of a state machine is closed, and will open again",
			slog.String("space", s.name), slog.String("machine", name), slog.Any("error", why))
	}
	select {
	case <-time.After(reopenPause):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-s.ctx.Done():
		return s.closure()
	}
}

// checkDiskConfig closes the Streams of an invalid configuration, as OpenDiskMachine does.
func checkDiskConfig(name string, c DiskConfig) error {
	err := errors.Join(machines.CheckMachineName(name), c.complete())
	if err != nil && c.Streams != nil {
		_ = c.Streams.Close()
	}
	return err
}

// closure returns why the space has closed, or nil.
func (s *Space) closure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closedBy
}
