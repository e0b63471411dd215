"""Uses the client that rows/interfaces.py has generated. The argument is the lab's directory."""

import http.client
import importlib
import json
import ssl
import sys
import unittest
from pathlib import Path
from typing import Any

WORK = Path(sys.argv.pop(1))
HOST = "127.0.0.1:3345"
TLS = ssl.create_default_context(cafile=WORK / "qctl.crt")
LOOK, ADMINISTER = ((WORK / f"{name}.token").read_text().strip() for name in ("qctl", "script"))

# The package exists only while the lab runs.
sys.path.insert(0, str(WORK))
package = importlib.import_module("qctl_client")
models = importlib.import_module("qctl_client.models")
OPERATIONS = {
    path.stem: importlib.import_module(f"qctl_client.api.{path.parent.name}.{path.stem}")
    for path in WORK.glob("qctl_client/api/*/[!_]*.py")
}


def connect(token: str) -> Any:
    return package.AuthenticatedClient(f"https://{HOST}", token=token, verify_ssl=TLS)


def call(operation: str, token: str = ADMINISTER, **arguments: object) -> Any:
    with connect(token) as client:
        return OPERATIONS[operation].sync(client=client, **arguments)


class GeneratedClient(unittest.TestCase):
    def test_every_operation_is_generated(self) -> None:
        paths = json.loads((WORK / "openapi.json").read_text())["paths"]
        self.assertEqual(len(OPERATIONS), sum(map(len, paths.values())))

    def test_reads_are_decoded(self) -> None:
        for name in OPERATIONS:
            if name.startswith("get_") and name != "get_events":
                with self.subTest(name):
                    self.assertNotIsInstance(call(name), (models.Failed, type(None)))

    def test_events_are_decoded_line_by_line(self) -> None:
        with connect(LOOK) as client:
            lines = OPERATIONS["get_events"].sync_detailed(client=client).content.splitlines()
        events = [models.Event.from_dict(json.loads(line)) for line in lines]
        self.assertEqual([event.number for event in events[:3]], [1, 2, 3])

    def test_rights_are_decoded(self) -> None:
        self.assertIs(call("who_am_i").may, models.May.ADMINISTER)
        self.assertIs(call("who_am_i", LOOK).may, models.May.LOOK)
        self.assertEqual(call("get_access", LOOK).error.code, 107)

    def test_a_group_moves(self) -> None:
        self.assertTrue(call("move_group", group="web", body=models.MoveGroupBody(to="b")).changed)
        self.assertEqual([group.node for group in call("get_status").groups], ["b"])

    def test_a_plan_is_decoded(self) -> None:
        file = call("export_config").file.replace("infinity", "1000")
        plan = call("plan_config", body=models.PlanConfigBody(file=file, name="alpha.toml"))
        self.assertEqual([one.op for one in plan.changes], [models.Op.CHANGE])

    def test_every_outcome_is_decoded(self) -> None:
        error = call("move_group", group="web", body=models.MoveGroupBody(to="c")).error
        self.assertEqual((error.code, error.outcome), (105, models.Outcome.NONE))
        for outcome in "done", "unknown":
            problem = models.Problem.from_dict(error.to_dict() | {"outcome": outcome})
            self.assertEqual(problem.outcome, outcome)


class StandardLibrary(unittest.TestCase):
    def test_the_refusal_of_a_long_body_arrives(self) -> None:
        for token, status in (ADMINISTER, 413), (LOOK, 403):
            connection = http.client.HTTPSConnection(HOST, context=TLS)
            self.addCleanup(connection.close)
            headers = {"Authorization": f"Bearer {token}"}
            connection.request("POST", "/v1/config", b" " * (9 << 20), headers)
            self.assertEqual(connection.getresponse().status, status)


if __name__ == "__main__":
    unittest.main()
