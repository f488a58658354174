// Command healthcheck sends a request to a URL and exits with status 0 if the answer is 200.
// Docker's health checks need it, because the image has neither a shell nor curl.
//
//	healthcheck http://127.0.0.1:7073/readyz
package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"
)

// requestTimeout is shorter than the timeout in compose.yaml, so that healthcheck can print the
// reason before Docker kills it.
const requestTimeout = 4 * time.Second

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: healthcheck URL")
		os.Exit(2)
	}
	if err := check(os.Args[1]); err != nil {
		fmt.Fprintf(os.Stderr, "healthcheck: %v\n", err)
		os.Exit(1)
	}
}

// check returns an error unless url answers 200.
func check(url string) error {
	client := http.Client{Timeout: requestTimeout}
	resp, err := client.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10)) // the status is reason enough
	return fmt.Errorf("%s: %s", resp.Status, strings.TrimSpace(string(text)))
}
