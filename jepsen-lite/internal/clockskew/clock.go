package clockskew

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"
)

// Limits for the fields of a [Clock].
const (
	RateMin = -900_000  // a tenth of the real rate
	RateMax = 9_000_000 // ten times the real rate
	JumpMax = 100 * 365 * 24 * time.Hour
)

// Clock describes a change to a process's clock. The zero value restores the real rate and keeps
// the offsets accumulated so far.
type Clock struct {
	// RatePPM is the drift in parts per million, from [RateMin] to [RateMax]. A positive value
	// makes the clock fast.
	RatePPM int64
	// Step advances the monotonic clock by up to [JumpMax]. It cannot be negative, because a
	// monotonic clock never goes back.
	Step time.Duration
	// Wall shifts the wall clock in either direction by up to [JumpMax]. The wall clock always runs
	// at the real rate.
	Wall time.Duration
	// ResetWall undoes all earlier shifts of the wall clock.
	ResetWall bool `json:",omitempty"`
}

// Validate returns an error if a field is out of range.
func (c Clock) Validate() error {
	switch {
	case c.RatePPM < RateMin || c.RatePPM > RateMax:
		return fmt.Errorf("invalid clock: RatePPM %d: must be between %d and %d", c.RatePPM, RateMin, RateMax)
	case c.Step < 0 || c.Step > JumpMax:
		return fmt.Errorf("invalid clock: Step %v: must be between 0 and %v", c.Step, JumpMax)
	case c.Wall < -JumpMax || c.Wall > JumpMax:
		return fmt.Errorf("invalid clock: Wall %v: must be at most %v in either direction", c.Wall, JumpMax)
	}
	return nil
}

// Environment variables read by a program that Build produced.
const (
	socketVariable = "CLOCKSKEW_SOCKET"
	clockVariable  = "CLOCKSKEW"
)

// Env returns the environment variables that make a process start with clock c and listen for [Set]
// on a Unix socket. The socket's path must be at most 100 bytes long.
func Env(socket string, c Clock) []string {
	b, _ := json.Marshal(c) // cannot fail: all fields are numbers
	return []string{socketVariable + "=" + socket, clockVariable + "=" + string(b)}
}

// setTimeout limits a call to Set, because a paused process does not respond.
const setTimeout = 5 * time.Second

// Set changes the clock of the process that listens on socket. If Set returns nil, the change has
// taken effect.
func Set(socket string, c Clock) error {
	if err := c.Validate(); err != nil {
		return err
	}
	conn, err := net.DialTimeout("unix", socket, setTimeout)
	if err != nil {
		return fmt.Errorf("set clock: %w", err)
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetDeadline(time.Now().Add(setTimeout)); err != nil {
		return fmt.Errorf("set clock: %w", err)
	}
	var response string
	if err := errors.Join(json.NewEncoder(conn).Encode(c), json.NewDecoder(conn).Decode(&response)); err != nil {
		return fmt.Errorf("set clock: %w", err)
	}
	if response != "" {
		return fmt.Errorf("set clock: %s", response)
	}
	return nil
}
