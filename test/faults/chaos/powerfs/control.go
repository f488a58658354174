package powerfs

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"
)

// command is a JSON request to the process that serves a mount. Do selects which fields matter.
type command struct {
	Do      string
	Loss    Loss          `json:",omitzero"`
	Delay   time.Duration `json:",omitempty"`
	Left    int64         `json:",omitempty"`
	On      bool          `json:",omitempty"`
	Failure Failure       `json:",omitzero"`
	Pattern string        `json:",omitempty"`
	Seed    uint64        `json:",omitempty"`
}

type answer struct {
	Error   string `json:",omitempty"`
	Flip    Flip   `json:",omitzero"`
	Cut     Cut    `json:",omitzero"`
	Waiting int    `json:",omitzero"`
}

func (m *Mount) execute(o command) (a answer) {
	var err error
	switch o.Do {
	case "power-loss":
		err = m.PowerLoss(o.Loss)
	case "power-on":
		m.PowerOn()
	case "slow":
		m.Slow(o.Delay)
	case "hang":
		m.Hang()
	case "full":
		m.Full(o.Left)
	case "lie":
		m.Lie(o.On)
	case "fail":
		err = m.Fail(o.Failure)
	case "heal":
		m.Heal()
	case "flip":
		a.Flip, err = m.FlipBit(o.Pattern, o.Seed)
	case "cut":
		a.Cut, err = m.TruncateFile(o.Pattern, o.Seed)
	case "waiting":
		a.Waiting = m.Waiting()
	default:
		err = fmt.Errorf("there is no command %q", o.Do)
	}
	if err != nil {
		a.Error = err.Error()
	}
	return a
}

// serveCommands executes commands in order, until reading a command or writing an answer fails.
func (m *Mount) serveCommands(commands io.Reader, answers io.Writer) {
	in, out := json.NewDecoder(commands), json.NewEncoder(answers)
	for {
		var o command
		if in.Decode(&o) != nil || out.Encode(m.execute(o)) != nil {
			return
		}
	}
}

// commandTimeout is long, so that a command fails only if powerfs hangs.
const commandTimeout = 5 * time.Minute

func (p *Process) do(o command) (answer, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var a answer
	defer time.AfterFunc(commandTimeout, func() { _ = p.cmd.Process.Kill() }).Stop()
	if err := p.commands.Encode(o); err != nil {
		return a, fmt.Errorf("powerfs %s: %w", o.Do, err)
	}
	if err := p.answers.Decode(&a); err != nil {
		return a, fmt.Errorf("powerfs %s: %w", o.Do, err)
	}
	if a.Error != "" {
		return a, fmt.Errorf("powerfs %s: %w", o.Do, errors.New(a.Error))
	}
	return a, nil
}

func (p *Process) only(o command) error {
	_, err := p.do(o)
	return err
}

func (p *Process) PowerLoss(loss Loss) error { return p.only(command{Do: "power-loss", Loss: loss}) }

func (p *Process) PowerOn() error { return p.only(command{Do: "power-on"}) }

func (p *Process) Slow(delay time.Duration) error {
	return p.only(command{Do: "slow", Delay: delay})
}

func (p *Process) Hang() error { return p.only(command{Do: "hang"}) }

func (p *Process) Full(left int64) error { return p.only(command{Do: "full", Left: left}) }

func (p *Process) Lie(on bool) error { return p.only(command{Do: "lie", On: on}) }

func (p *Process) Fail(f Failure) error { return p.only(command{Do: "fail", Failure: f}) }

func (p *Process) Heal() error { return p.only(command{Do: "heal"}) }

func (p *Process) FlipBit(pattern string, seed uint64) (Flip, error) {
	a, err := p.do(command{Do: "flip", Pattern: pattern, Seed: seed})
	return a.Flip, err
}

func (p *Process) TruncateFile(pattern string, seed uint64) (Cut, error) {
	a, err := p.do(command{Do: "cut", Pattern: pattern, Seed: seed})
	return a.Cut, err
}

func (p *Process) Waiting() (int, error) {
	a, err := p.do(command{Do: "waiting"})
	return a.Waiting, err
}
