# Release files, and the checks before a release.

.PHONY: compattools dist test-deploy compat freeze modules verify-full

dist: ## Releases: build archives, Debian packages, an image and the Helm chart of the last commit in dist/; TARGETS=linux/amd64 builds fewer
	$(GO) -C deploy/tools run ./dist -repository "$(CURDIR)" -out "$(CURDIR)/dist" -targets "$(TARGETS)"

test-deploy: $(STATE)/node_modules/.package-lock.json ## Tests: test the installations and the Helm chart: over ten minutes, root, Linux; KUBELET=1 adds a real kubelet in a virtual machine
	@$(NEED_ROOT)
	@$(INSTALL) deploy helm databases balancers frameworks $(if $(KUBELET),kubelet)
	$(if $(KUBELET),@$(MAKE) --no-print-directory $(CACHE)/vm/disk.img)
	$(GO) -C deploy/tools test -count=1 ./dist
	$(GO) -C deploy/tools test -count=1 -timeout 2h -v ./deploytest -run '$(RUN)' $(if $(KUBELET),-vm $(CURDIR)/$(CACHE)/vm)

$(CACHE)/vm/disk.img: deploy/tools/deploytest/testdata/vm/build
	$< $(@D)

# The checks mostly wait, so many run at the same time. A first run also builds the last release, hence the timeout.
compat: compattools ## Releases: check that the tree is compatible with the last release: see test/compat/doc.go
	$(GO) -C test/compat test -count=1 -timeout 1h -parallel 10 .

freeze: compattools ## Releases: let the last release write its stored data to test/stored/testdata
	$(GO) -C test/compat test -count=1 -timeout 1h -run TestFreeze . -freeze

compattools: $(addsuffix /node_modules/.package-lock.json,.ci/js $(RELEASED))
	@$(INSTALL) databases python state

modules: ## Releases: make the nested modules that users import require the last commit of berth
	@$(SCRIPTS)/modules

verify-full: ## Releases: run the checks that are too slow for CI: several hours, root, Linux
	TEST_LONG=1 KUBELET=1 $(MAKE) --no-print-directory -j 1 --keep-going lint-macos test-long test-system compat database-faults race-full test32 determinism fuzz model overlap mutants test-deploy jepsen sites soak
