package function

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/test/harness/proctest"
)

// TestMain makes the test binary a runtime client if a Runner has started it.
func TestMain(m *testing.M) {
	if api := os.Getenv("AWS_LAMBDA_RUNTIME_API"); api != "" {
		handle("http://"+api+"/2018-06-01/runtime/", os.Args[1])
	}
	os.Exit(m.Run())
}

// handle does what each event says. Its start fails while the file "broken" is in dir.
func handle(api, dir string) {
	post := func(path, body string) int {
		resp, err := http.Post(api+path, "", strings.NewReader(body))
		if err != nil {
			os.Exit(9)
		}
		resp.Body.Close()
		return resp.StatusCode
	}
	if _, err := os.Stat(filepath.Join(dir, "broken")); err == nil {
		post("init/error", `{"errorType":"Runtime.ImportModuleError","errorMessage":"No module named 'app'"}`)
		os.Exit(1)
	}
	for {
		next, err := http.Get(api + "invocation/next")
		if err != nil {
			os.Exit(9)
		}
		event, _ := io.ReadAll(next.Body)
		id, answer := "invocation/"+next.Header.Get("Lambda-Runtime-Aws-Request-Id"), fmt.Sprint(os.Getpid())
		verb, argument, _ := strings.Cut(string(event), " ")
		switch verb {
		case "raise":
			post(id+"/error", `{"errorType":"ValueError"}`)
			continue
		case "crash":
			os.Exit(3)
		case "hang":
			time.Sleep(time.Hour)
		case "skip":
			continue
		case "large":
			answer = strings.Repeat("x", maxPayload+1)
		case "echo":
			answer = argument
		case "other-id":
			answer = fmt.Sprint(post("invocation/other/response", "wrong"))
		case "half":
			conn, _ := net.Dial("tcp", os.Getenv("AWS_LAMBDA_RUNTIME_API"))
			fmt.Fprintf(conn, "POST /2018-06-01/runtime/%s/response HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 9\r\n\r\n{}", id)
			_ = conn.(*net.TCPConn).CloseWrite()
			_, _ = io.Copy(io.Discard, conn)
			os.Exit(4)
		case "trailer":
			req, _ := http.NewRequest(http.MethodPost, api+id+"/response", io.MultiReader(strings.NewReader("{}")))
			req.Trailer = http.Header{"Lambda-Runtime-Function-Error-Type": {"ReadError"}}
			_, _ = http.DefaultClient.Do(req)
			continue
		case "context":
			answer = os.ExpandEnv(argument) + " " + next.Header.Get("Lambda-Runtime-Invoked-Function-Arn")
		case "meet": // the test sees a connection to its listener, and ends the call with a byte
			conn, _ := net.Dial("tcp", argument)
			file, _ := conn.(*net.TCPConn).File()
			child := exec.Command("sleep", "3600") // holds the connection until it is killed
			child.ExtraFiles = []*os.File{file}
			_ = child.Start()
			_, _ = conn.Write([]byte{0})
			_, _ = conn.Read(make([]byte, 1))
		}
		post(id+"/response", answer)
	}
}

type fixture struct {
	t        *testing.T
	url, dir string
	stop     func()
	wait     func() error // returns the result of Serve
}

// start returns when the runner serves or has failed.
func start(t *testing.T, change func(*Runner)) *fixture {
	t.Helper()
	l, dir := listen(t), t.TempDir()
	r := &Runner{
		Name: "charge", Args: []string{os.Args[0], dir}, Processes: 1, Timeout: proctest.MaxWait, StartTimeout: proctest.MaxWait, Patience: proctest.MaxWait,
		Guard: io.Discard, Log: slog.New(slog.DiscardHandler),
	}
	if change != nil {
		change(r)
	}
	ctx, stop := context.WithCancel(t.Context())
	ready, ended := make(chan struct{}), make(chan error, 1)
	isReady := sync.OnceFunc(func() { close(ready) })
	go func() {
		ended <- r.Serve(ctx, l, isReady)
		isReady()
	}()
	<-ready
	f := &fixture{t, "http://" + l.Addr().String(), dir, stop, sync.OnceValue(func() error { return <-ended })}
	t.Cleanup(func() { _ = f.wait() })
	return f
}

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// invoke returns the status, the error's header and the body, with spaces between them.
func (f *fixture) invoke(event string, header ...string) string {
	req, _ := http.NewRequest(http.MethodPost, f.url+"/2015-03-31/functions/charge/invocations?Qualifier=live", strings.NewReader(event))
	if header != nil {
		req.Header.Set(header[0], header[1])
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return fmt.Sprintf("%d %s %s", resp.StatusCode, resp.Header.Get("X-Amz-Function-Error")+resp.Header.Get("X-Amzn-Errortype"), body)
}

func (f *fixture) expect(event, prefix string, header ...string) string {
	f.t.Helper()
	got := f.invoke(event, header...)
	if !strings.HasPrefix(got, prefix) {
		f.t.Fatalf("%.20s: got %.200s, want %.200s", event, got, prefix)
	}
	return got
}

func (f *fixture) await(event, prefix string) {
	f.t.Helper()
	proctest.Eventually(f.t, func() error {
		if got := f.invoke(event); !strings.HasPrefix(got, prefix) {
			return fmt.Errorf("got %s, want %s", got, prefix)
		}
		return nil
	})
}

// meet starts a call, and returns when its handler runs and has a child. A byte to conn ends the call.
func (f *fixture) meet() (conn net.Conn, answer <-chan string) {
	l, result := listen(f.t), make(chan string, 1)
	go func() {
		for {
			if got := f.invoke("meet " + l.Addr().String()); !strings.HasPrefix(got, "429") {
				result <- got
				return
			}
		}
	}()
	conn, err := l.Accept()
	if err == nil {
		_ = conn.SetDeadline(time.Now().Add(proctest.MaxWait))
		_, err = conn.Read(make([]byte, 1))
	}
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { conn.Close() })
	return conn, result
}

func TestResults(t *testing.T) {
	f := start(t, nil)
	for _, c := range []struct {
		event, want string
		replaces    bool
	}{
		{"echo \xffno JSON", "200  \xffno JSON", false},
		{"echo " + strings.Repeat("x", maxPayload-5), "200  " + strings.Repeat("x", maxPayload-5), false},
		{strings.Repeat("x", maxPayload+1), "413 RequestTooLargeException", false},
		{"raise", `200 Unhandled {"errorType":"ValueError"}`, false},
		{"large", `200 Unhandled {"errorMessage":"A response can have at most`, false},
		{"trailer", `200 Unhandled {"errorMessage":"The handler failed while`, false},
		{"other-id", "200  400", false},
		{"crash", `200 Unhandled {"errorMessage":"the process ended (exit status 3)","errorType":"Runtime.ExitError"}`, true},
		{"half", `200 Unhandled {"errorMessage":"the process ended (exit status 4)"`, true},
		{"skip", `200 Unhandled {"errorMessage":"the process asked for the next event without`, true},
	} {
		before := f.expect("pid", "200  ")
		f.expect(c.event, c.want)
		if after := f.expect("pid", "200  "); (after != before) != c.replaces {
			t.Errorf("%.20s: the process was %s and is %s", c.event, before, after)
		}
	}
}

func TestTimeoutReplacesTheProcess(t *testing.T) {
	f := start(t, func(r *Runner) { r.Timeout = 200 * time.Millisecond })
	f.expect("hang", `200 Unhandled {"errorMessage":"Task timed out after 0.20 seconds"`)
	f.await("echo again", "200  again")
}

func TestEnvironment(t *testing.T) {
	t.Setenv("AWS_REGION", "eu-west-1")
	t.Setenv("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "256")
	t.Setenv("AWS_LAMBDA_MAX_CONCURRENCY", "8")
	f := start(t, nil)
	f.expect("context $AWS_LAMBDA_FUNCTION_NAME $AWS_LAMBDA_FUNCTION_MEMORY_SIZE $_HANDLER [$AWS_LAMBDA_MAX_CONCURRENCY]",
		"200  charge 256 "+f.dir+" [] arn:aws:lambda:eu-west-1:000000000000:function:charge:live")
}

func TestNameAndAccount(t *testing.T) {
	t.Setenv("AWS_REGION", "eu-west-1")
	t.Setenv("AWS_LAMBDA_FUNCTION_NAME", "inherited")
	f := start(t, func(r *Runner) { r.Account = "111122223333" })
	f.expect("context $AWS_LAMBDA_FUNCTION_NAME $AWS_LAMBDA_LOG_GROUP_NAME",
		"200  charge /aws/lambda/charge arn:aws:lambda:eu-west-1:111122223333:function:charge:live")
}

func TestCallOfAnotherFunctionIsRefused(t *testing.T) {
	f := start(t, func(r *Runner) { r.Name = "ship" })
	f.expect("context", `404 ResourceNotFoundException {"message":"This port serves the function ship, not charge.`)
}

func TestBusyThenStop(t *testing.T) {
	f := start(t, func(r *Runner) { r.Processes, r.Patience = 2, 10*time.Millisecond })
	first, firstAnswer := f.meet()
	second, secondAnswer := f.meet()
	f.expect("pid", "429 TooManyRequestsException")

	f.stop()
	f.await("pid", "Post") // the port is closed
	for conn, answer := range map[net.Conn]<-chan string{first: firstAnswer, second: secondAnswer} {
		_, _ = conn.Write([]byte{0})
		if got := <-answer; !strings.HasPrefix(got, "200  ") {
			t.Errorf("a running call got %s", got)
		}
		if _, err := conn.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the handler or its child still runs: %v", err)
		}
	}
	if err := f.wait(); err != nil {
		t.Error(err)
	}
}

func TestFirstStartFails(t *testing.T) {
	for want, change := range map[string]func(*Runner){
		"Runtime.ImportModuleError: No module named 'app'": func(r *Runner) { _ = os.Mkdir(filepath.Join(r.Args[1], "broken"), 0o700) },
		"(exit status 0) before it asked for an event":     func(r *Runner) { r.Args = []string{"true"} },
		"no such file": func(r *Runner) { r.Args = []string{filepath.Join(r.Args[1], "missing")} },
		"no event within 1ms; the command must run": func(r *Runner) { r.Args, r.StartTimeout = []string{"sleep", "3600"}, time.Millisecond },
	} {
		f := start(t, change)
		f.stop()
		if err := f.wait(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestLaterInitErrorIsNoFunctionError(t *testing.T) {
	f := start(t, func(r *Runner) { r.Patience = 10 * time.Millisecond })
	broken := filepath.Join(f.dir, "broken")
	if err := os.Mkdir(broken, 0o700); err != nil {
		t.Fatal(err)
	}
	f.await("crash", "200 Unhandled")
	f.await("pid", "503 ServiceException")
	os.Remove(broken)
	f.await("echo repaired", "200  repaired")
}

func TestRefusedCallsReachNoHandler(t *testing.T) {
	f := start(t, nil)
	pid := f.expect("pid", "200  ")
	f.expect("crash", "403 AccessDeniedException", "Origin", f.url)
	f.expect("crash", "403 AccessDeniedException", "Sec-Fetch-Site", "cross-site")
	f.expect("crash", "400 InvalidParameterValueException", "X-Amz-Invocation-Type", "DryRun")

	api := strings.Fields(f.invoke("context $AWS_LAMBDA_RUNTIME_API"))[1]
	for host, site := range map[string][]string{"rebound.example": nil, api: {"cross-site"}} {
		req, _ := http.NewRequest(http.MethodPost, "http://"+api+"/2018-06-01/runtime/init/error", nil)
		req.Host, req.Header["Sec-Fetch-Site"] = host, site
		if resp, err := http.DefaultClient.Do(req); err != nil || resp.StatusCode/100 != 4 {
			t.Errorf("the runtime API answers a page at %s: %v, %v", host, resp, err)
		}
	}
	f.expect("pid", pid)
}

func TestTerminalShowsEachLineOfATrace(t *testing.T) {
	var out strings.Builder
	fmt.Fprint(Terminal{&out}, "KeyError\rTraceback\r  app.py\r\n")
	if want := "KeyError\nTraceback\n  app.py\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}
