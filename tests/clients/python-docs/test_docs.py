"""Runs the commands of the README and the guides, as pasted.

- All `sh` blocks of a page run in order, in one bash with `set -e -o pipefail`, in an empty directory.
- `chronik` is on the PATH, and `curl` fails on HTTP errors.
- `<!-- test: broker -->` gives the page a new broker with default settings on localhost:9092.
- `text output` blocks must match the standard output, except for numbers and ids.
- `console` blocks are not run: use them for commands that need other machines, root, cargo or placeholders.

Pages use fixed ports, so each gets a network namespace. Where that is not allowed, they run one at a time.
"""

import os
import re
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest

import outputs
import pages

REPOSITORY = pages.HERE.parents[2]
# These need several machines. The tests in crates/cli/tests/node run their commands, except in `LOCAL_SECTION`.
RUNBOOKS = {"backup-and-restore", "disaster-recovery", "replace-a-node", "rolling-restart", "scaling"}
LOCAL_SECTION = re.compile(r"^## Try it on one machine\n.*?(?=^## |\Z)", re.DOTALL | re.MULTILINE)
CANDIDATES = [REPOSITORY / "README.md", *REPOSITORY.glob("docs/get-started/*.md"), *REPOSITORY.glob("docs/guides/*.md")]


def runnable_part(path: Path) -> str:
    """Returns the part of a page that runs on one machine."""
    text = path.read_text()
    return "".join(LOCAL_SECTION.findall(text)) if path.stem in RUNBOOKS else text


PAGES = {str(path.relative_to(REPOSITORY)): text for path in sorted(CANDIDATES) if pages.script_of(text := runnable_part(path)).strip()}

pytestmark = pytest.mark.skipif("BROKER" not in os.environ, reason="pages start their own brokers: set CHRONIK_BIN, not BOOTSTRAP")


@pytest.fixture(scope="class")
def runs(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Future[pages.Outcome]]]:
    """Starts the selected pages in the background."""
    selected = [item.callspec.params["page"] for item in request.session.items if "page" in item.fixturenames]
    pool = ThreadPoolExecutor(3 if pages.can_isolate() else 1)
    yield {page: pool.submit(pages.run, PAGES[page], tmp_path_factory.mktemp("page")) for page in selected}
    pool.shutdown(cancel_futures=True)


class TestPages:
    @pytest.mark.parametrize("page", PAGES)
    def test_commands_work_as_pasted(self, page: str, runs: dict[str, Future[pages.Outcome]]) -> None:
        outcome = runs[page].result()
        if outcome.exit_code != 0:
            problem = "timed out" if outcome.exit_code is None else f"exited with {outcome.exit_code}"
            pytest.fail(f"{page} {problem}:\n{outcome.output[-3000:]}\n{outcome.errors[-6000:]}", pytrace=False)
        if line := outputs.first_missing(PAGES[page], outcome.output):
            pytest.fail(f"{page} shows `{line}`, but its commands printed:\n{outcome.output[-6000:]}", pytrace=False)


class TestRunner:
    def test_the_readme_has_commands(self) -> None:
        assert "README.md" in PAGES

    def test_the_local_section_of_a_runbook_runs(self) -> None:
        assert "docs/guides/backup-and-restore.md" in PAGES

    @pytest.mark.parametrize(
        ("printed", "missing"),
        [
            ("starting\ncluster -T1uWl0PTtGwVfD1FhcS_A\n/tmp/a    1.5 KiB\n", None),
            ("cluster -T1uWl0PTtGwVfD1FhcS_A\n/tmp/a offline\n", "…/a 70 B"),
            ("/tmp/a 70 B\ncluster -T1uWl0PTtGwVfD1FhcS_A\n", "…/a 70 B"),
            ("", "cluster MkU3OEVBNTcwNTJENDM2Qg"),
        ],
    )
    def test_shown_output_must_be_printed_in_order(self, printed: str, missing: str | None) -> None:
        page = "```text\nunchecked\n```\n1. Step\n   ```text output\n   cluster MkU3OEVBNTcwNTJENDM2Qg\n   …/a 70 B\n   ```\n"
        assert outputs.first_missing(page, printed) == missing

    def test_only_sh_blocks_run_and_they_share_a_shell(self, tmp_path: Path) -> None:
        page = "```sh\nA=1\n```\n```console\nfalse\n```\n1. Step\n   ```sh\n   cat <<END\n   $A\n   END\n   ```\n"
        assert pages.run(page, tmp_path) == pages.Outcome(0, "1\n", "")

    def test_an_http_error_in_a_pipeline_fails_the_page(self, tmp_path: Path) -> None:
        outcome = pages.run(f"{pages.BROKER_MARKER}\n```sh\ncurl localhost:9092/v1/topics/missing | cat\ntrue\n```\n", tmp_path)
        assert outcome.exit_code == 22
        assert "line 3 failed" in outcome.errors

    def test_a_page_that_touches_the_system_is_not_run(self, tmp_path: Path) -> None:
        with pytest.raises(ValueError, match="console"):
            pages.run("```sh\necho /var/lib/chronik\n```\n", tmp_path)

    def test_a_page_that_hangs_times_out(self, tmp_path: Path) -> None:
        assert pages.run("```sh\nsleep 600\n```\n", tmp_path, timeout=0.5).exit_code is None

    def test_background_processes_are_killed(self, tmp_path: Path) -> None:
        outcome = pages.run("```sh\nset -m\nsleep 600 &\ncut -d ' ' -f 6 /proc/$!/stat\n```\n", tmp_path)
        assert pages.running_in_session(int(outcome.output)) == []
