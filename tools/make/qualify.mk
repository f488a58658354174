# The release gate and the nightly rotation. gate.go and rotation.go in test/qualify list their suites.

.PHONY: qualify nightly bin/qualify

# `go run` would not pass signals on.
bin/qualify:
	@$(GO) build -o $@ ./test/qualify

## * Run the release gate on this commit, or continue that run (root; at most 150 minutes). ONLY=table only prints the results.
qualify: bin/qualify
	@exec bin/qualify -only '$(ONLY)' $(if $(KEEP),-keep=$(KEEP))

## * Run the stalest slice of the suites that are not in the gate, with new seeds (root; hours).
nightly: bin/qualify
	@exec bin/qualify -nightly -only '$(ONLY)'

# `make list-NAME` prints each word of the variable NAME on a line. Suites find their steps that way.
list-%:
	@printf '%s\n' $($*)
