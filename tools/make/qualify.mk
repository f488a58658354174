# All suites on one commit. test/qualify/suites.go lists them.

.PHONY: qualify
# `go run` would not pass signals on.
## * Run every suite on this commit, or continue that run, and print one table (root; many hours). ONLY=table only prints it.
qualify:
	@$(GO) build -o bin/qualify ./test/qualify
	@exec bin/qualify -only '$(ONLY)' $(if $(KEEP),-keep=$(KEEP))

# `make list-NAME` prints each word of the variable NAME on a line. Suites find their steps that way.
list-%:
	@printf '%s\n' $($*)
