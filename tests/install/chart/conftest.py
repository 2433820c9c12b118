import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from control_plane import ControlPlane
from release import Release


@pytest.fixture(scope="session")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    control_plane = ControlPlane(tmp_path_factory.mktemp("control-plane"))
    try:
        control_plane.start()
        yield control_plane
    finally:
        control_plane.stop()


@pytest.fixture
def release(api: ControlPlane, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Release]:
    """A release that is not installed yet. The parameter `helm3` selects Helm 3."""
    program = os.environ["HELM3"] if getattr(request, "param", None) == "helm3" else "helm"
    created = Release(api, tmp_path, program)
    yield created
    created.kubelet.stop()
    assert not created.kubelet.errors
