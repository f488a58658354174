# The names that parts had as targets of releases. Scripts call them, and `make help` omits them.

# $(call alias,NAME,PARTS)
alias = $(eval .PHONY: $1)$(eval $1: $2)

$(foreach p,console proto docs manifests screenshots release-lists,$(call alias,$p,generate.$p))
$(foreach p,python npm,$(call alias,lint-$p,lint.$p))
$(foreach p,licences vuln,$(call alias,$p,check.$p))
$(foreach p,conformance e2e sweep console compat packages portable releases upgrade,$(call alias,test-$p,test.$p))
$(foreach p,soak disasters floods chaos saboteurs,$(call alias,test-$p,test-long.$p))
$(foreach p,clients oracles lake kubernetes statefulset dist junit,$(call alias,test-$p,test-outside.$p))
$(foreach p,compare growth queues leases failover search console lake fixture,$(call alias,bench-$p,bench.$p))
$(call alias,check-console,lint.console)
$(call alias,test-model,check.botocore)
$(call alias,test-combinations,test.model)
$(call alias,test-unit,test.unit test.race)
$(call alias,test-cluster,test.cluster test.chaos)

# A part of releases that another part has replaced.
test-outside.statefulset: test-outside.kubernetes

.PHONY: race-note
race-note:
	@test -n '$(RACE)' || echo "NOTE: no C compiler, so no cgo: the tests run WITHOUT the race detector."
