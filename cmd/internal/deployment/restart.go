package deployment

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"shardstream/broker/control/restart"
	"shardstream/internal/wait"
)

// This file restarts the servers of a machine after an installation, and waits until they are ready.

const (
	pollInterval     = 250 * time.Millisecond
	progressInterval = 10 * time.Second
	probeTimeout     = 5 * time.Second
	// turnWait is how long a broker may wait for its turn to pass the restart check.
	turnWait = 2 * time.Minute

	manualChecks  = "docs/deploy/cluster.md#startup-checks"
	manualUnits   = "docs/deploy/cluster.md#changed-units"
	manualRestart = "docs/deploy/cluster.md#restarts"
)

// needsRestart reports whether a server is older than its binary, or than a file that it reads only at its start. No record
// of this is kept, so the result also holds after a reboot, a manual restart, a local edit or an interrupted installation.
func (in Installer) needsRestart(ctx context.Context, s *server, b Bundle) (bool, error) {
	process, err := in.System.Process(ctx, s.unitName())
	if err != nil || process.PID == 0 {
		return false, err
	}
	files := slices.Concat(s.DropIns, []string{
		s.localUnit(), s.dropInDir(), path.Join(ConfigDir, s.configFile()), path.Join(ConfigDir, s.environmentFile()),
	})
	for name := range b.Files {
		if file := path.Join(ConfigDir, name); isWithin(name, s.filesDir()) && !isWithinAny(file, s.report.Reloaded) {
			files = append(files, file)
		}
	}
	isNewer := func(file string) bool {
		info, err := os.Stat(filepath.Join(in.Root, file))
		return err == nil && info.ModTime().After(process.Started)
	}
	return process.BinaryReplaced || slices.ContainsFunc(files, isNewer), nil
}

// createDropInDirs creates each unit's directory for drop-in files, so that needsRestart can notice a deleted drop-in file by
// the directory's modification time. A missing directory may have been deleted by "systemctl revert". So the new one gets the
// time of its parent, which is the latest time at which that can have happened.
func (in Installer) createDropInDirs() error {
	parent, err := os.Stat(filepath.Join(in.Root, localUnitsDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, s := range services {
		dir := filepath.Join(in.Root, s.dropInDir())
		err := os.Mkdir(dir, 0o755)
		if err == nil {
			err = os.Chtimes(dir, time.Time{}, parent.ModTime())
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// restart restarts a server if a restart is pending, or if the server has exited for a wrong setting. It waits for readiness
// even without a restart, so that an operator's loop over all machines, when run again, stops at a machine whose restart has
// failed.
func (in Installer) restart(ctx context.Context, s *server, pending bool, result *Result) error {
	if pending && s.service == brokerService {
		if err := in.awaitRestartCheck(ctx, s); err != nil {
			return fmt.Errorf("%s was not restarted: %w; see %s", s.unitName(), err, manualRestart)
		}
	}
	if pending || s.WrongSetting {
		in.Progress("restarting " + s.unitName())
		if err := in.System.Restart(ctx, s.unitName()); err != nil {
			return err
		}
		result.Restarted = append(result.Restarted, s.unitName())
	}
	if s.report.AdminAddress == "" {
		result.Warnings.add("%s has no admin port, so its readiness is unknown", s.unitName())
		return nil
	}
	err := in.await(ctx, s, "to be ready", func(ctx context.Context) error { return in.checkReady(ctx, s) })
	if err != nil {
		return fmt.Errorf("%s is not ready: %w", s.unitName(), err)
	}
	return nil
}

// checkReady returns an error unless the server is ready, and its process has outlived its startup. The admin port alone could
// mislead: another program may respond there, while the server keeps exiting.
func (in Installer) checkReady(ctx context.Context, s *server) error {
	if err := s.probe(ctx, s.readyPath, probeTimeout); err != nil {
		return err
	}
	process, err := in.System.Process(ctx, s.unitName())
	if err == nil && !process.isStable() {
		return errors.New("it has only just started")
	}
	return err
}

// awaitRestartCheck waits until the broker reports that the cluster can do without it during a restart.
func (in Installer) awaitRestartCheck(ctx context.Context, s *server) error {
	if s.report.AdminAddress == "" {
		return errors.New("the restart check needs the admin port, which http-listen turns off")
	}
	return in.await(ctx, s, "to pass its restart check", func(ctx context.Context) error {
		if err := s.probe(ctx, "/v1/restart-check", probeTimeout); err != nil {
			return err
		}
		// Only a request that waits takes turns with the other brokers, which may be installing at the same time.
		return s.probe(ctx, "/v1/restart-check?wait="+turnWait.String(), turnWait+probeTimeout)
	})
}

// await retries until try succeeds, the server exits, or the timeout passes.
func (in Installer) await(ctx context.Context, s *server, goal string, try func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, in.Timeout)
	defer cancel()
	var reason error
	var reported time.Time
	for limited.Err() == nil {
		err := try(limited)
		if err == nil {
			return nil
		}
		if reason == nil || limited.Err() == nil {
			reason = err
		}
		if process, err := in.System.Process(limited, s.unitName()); err == nil && process.PID == 0 {
			return errExited(s.unitName())
		}
		if time.Since(reported) >= progressInterval {
			in.Progress(fmt.Sprintf("waiting for %s %s: %v", s.unitName(), goal, reason))
			reported = time.Now()
		}
		_ = wait.For(limited, pollInterval) // the loop's condition checks the context
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("%v, after --timeout %v", reason, in.Timeout)
}

// probe calls the server's admin port, which needs no identity. It returns the server's reason unless the status is 200.
func (s *server) probe(ctx context.Context, path string, timeout time.Duration) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.report.AdminAddress+path, nil)
	if err != nil {
		return err
	}
	client := http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}} // without a proxy
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 64<<10))
	if err != nil || response.StatusCode == http.StatusOK {
		return err
	}
	var verdict restart.Verdict
	if json.Unmarshal(body, &verdict) == nil {
		return errors.New(verdict.String())
	}
	return errors.New(strings.TrimSpace(string(body)))
}
