"""Agents on the loopback interface of a namespace, a scraper, and the alerts that follow from its samples."""

import json
import re
import subprocess
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from threading import Thread

from rig import firewall
from rig.agent import Agent, Cli
from rig.process import Process

RULES = Path(__file__).resolve().parents[2] / "swim-agent/dist/alerts.yaml"
SELECTORS = re.findall(r"\b(swim_\w+)(\{.*?\})?", RULES.read_text())
Scrape = dict[str, str]


def drop(*matches: str) -> None:
    """Replaces the firewall's rules. Scrapes always pass."""
    firewall.set_on_loopback("tcp dport 9100 accept", "tcp sport 9100 accept", *(f"{match} drop" for match in matches))


def repeat(action: Callable[[], object], pause: float) -> None:
    def loop() -> None:
        while True:
            action()
            time.sleep(pause)

    Thread(target=loop, daemon=True).start()


class Scene:
    def __init__(self, swim: str) -> None:
        self.swim = swim
        self.agents: dict[int, Process] = {}
        self.scrapes: list[Scrape] = []
        setup = "ip link set lo mtu 1500 gso_max_segs 1; for n in $(seq 9); do ip address add 10.9.0.$n dev lo; done"
        subprocess.run(["sh", "-ec", setup], check=True)
        repeat(self.scrape, 1)

    def start(self, number: int, *flags: str, seed: int = 1, **settings: object) -> None:
        ip = f"10.9.0.{number}"
        if any(flag.startswith("-election=") for flag in flags):
            settings["snapshot_path"] = f"{number}.snapshot"
        Path(f"{number}.json").write_text(json.dumps({"allowed_networks": ["10.9.0.0/24"]} | settings))
        line = [f"-retry-join=10.9.0.{seed}", *flags, f"-metrics-addr={ip}:9100", f"-config-file={number}.json"]
        self.agents[number] = Agent(f"m{number}", ip, f"unix:{number}.rpc", line).launch(self.swim)

    def cluster(self, count: int, *flags: str, **settings: object) -> None:
        for number in range(1, count + 1):
            self.start(number, *flags, seed=1, **settings)
        self.await_members(count)

    def await_members(self, count: int) -> None:
        for number in self.agents:
            self.command(number, f"ready -members={count} -timeout=2m")
        self.await_scrape()

    def await_scrape(self) -> None:
        wanted = len(self.scrapes) + 2
        while len(self.scrapes) < wanted:
            time.sleep(0.1)

    def command(self, number: int, line: str, check: bool = True) -> None:
        Cli(self.swim, f"unix:{number}.rpc").ask_blocking(*line.split(), check=check)

    def certify(self, *arguments: str) -> None:
        subprocess.run([self.swim, "tls", *arguments, "m"], check=True, stdout=subprocess.DEVNULL)

    def scrape(self) -> None:
        series, names = {}, {name for name, _ in SELECTORS}
        for number in list(self.agents):
            up = f'up{{instance="m{number}"}}'
            series[up] = "0"
            with suppress(OSError, HTTPException), closing(HTTPConnection(f"10.9.0.{number}", 9100, timeout=5)) as http:
                http.request("GET", "/metrics")
                lines = re.findall(r"(?m)^(\w+)(?:\{(.*)\})? (\S+)$", http.getresponse().read().decode())
                series |= {f'{it}{{instance="m{number}",{labels}}}': value for it, labels, value in lines if it in names}
                series[up] = "1"
        self.scrapes.append(series)

    def missing_series(self) -> list[str]:
        served = set().union(*self.scrapes)
        wanted = [f"{name}{{.*" + re.sub(r'[=!]~?"(.*?)"', r'="(\1)"', it.strip("{}")) for name, it in SELECTORS]
        return [it for it in wanted if not any(re.match(it, series) for series in served)]

    def await_count(self, part: str, count: int = 1) -> None:
        """Waits until a series whose name has this part has reached the count."""
        deadline = time.monotonic() + 120
        self.await_scrape()
        while not any(part in name and float(value) >= count for name, value in self.scrapes[-1].items()):
            assert time.monotonic() < deadline, f"{part} does not reach {count}"
            self.await_scrape()

    def fired(self, minutes: int = 17, within: int = 60) -> set[str]:
        """The alerts `within` the last of so many more `minutes`, if all stays as it is."""
        self.await_scrape()
        return self.evaluate(self.scrapes + self.scrapes[-1:] * minutes * 12, within)

    def lasting(self) -> set[str]:
        """The alerts after an hour, if each counter that grows in the next 20 s goes on growing."""
        self.await_scrape()
        before = self.scrapes[-1]
        time.sleep(20)
        last = self.scrapes[-1]
        growing = [name for name in last if "_total" in name and last[name] != before.get(name, last[name])]
        future = [last | {name: str(int(last[name]) + step) for name in growing} for step in range(60 * 12)]
        return self.evaluate(self.scrapes + future, within=5)

    def fired_after_gap(self) -> set[str]:
        """The alerts that begin if all stays as it is for an hour, and then a minute of scrapes is missing."""
        last = self.scrapes[-1:]
        return self.evaluate(self.scrapes + last * 60 * 12 + [{}] * 12 + last * 15 * 12, within=15)

    def evaluate(self, scrapes: list[Scrape], within: int) -> set[str]:
        """The alerts in the last minutes of these scrapes, which count as 5 s apart."""
        series = [
            {"series": name, "values": " ".join(it.get(name, "stale") for it in scrapes)} for name in set().union(*scrapes)
        ]
        query = {"expr": f'max_over_time(ALERTS{{alertstate="firing"}}[{within}m])', "eval_time": f"{len(scrapes) * 5}s"}
        test = {"interval": "5s", "input_series": series, "promql_expr_test": [query]}
        Path("test.json").write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
        # The test expects no alert, so promtool prints those that it has got.
        done = subprocess.run(["promtool", "test", "rules", "test.json"], capture_output=True, text=True, check=False)
        names = set(re.findall(r'alertname="(\w+)"', done.stdout + done.stderr))
        assert names or done.returncode == 0, done.stderr
        return names
