"""Drives the web UI of real agents in a browser, directly and behind nginx.

    web_ui_test.py SWIM [ARGUMENT OF UNITTEST ...]

Needs Linux, because each agent gets its own loopback address. `.ci/full browser` runs this in both browsers.
"""

import base64
import hashlib
import itertools
import json
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path
from typing import Any
from urllib.request import urlopen

sys.path.insert(1, str(Path(__file__).resolve().parents[3] / ".ci"))

from browsers import BrowserTest, photograph
from playwright.sync_api import Locator, Page, expect
from rig.agent import Agent
from rig.process import Process
from rig.waiting import PATIENCE, block_until

SWIM = Path(sys.argv[1]).resolve()
ADDRESSES = (f"127.{1 + os.getpid() % 250}.77.{host}" for host in itertools.count(1))
PHONE = {"width": 360, "height": 800}
DESKTOP = {"width": 1280, "height": 1000}
TIME = r"\d+:\d\d:\d\d"
VAGUE = re.compile(rf"^≥ \d+ (s|min), since .*{TIME}.* or earlier$")
IS_DIMMED = 'getComputedStyle(document.querySelector("table")).opacity < 1'
NGINX = """
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path temp;
    proxy_temp_path temp;
    fastcgi_temp_path temp;
    uwsgi_temp_path temp;
    scgi_temp_path temp;
    server {
        listen %(ip)s:8080;
        location /swim/ { proxy_pass http://%(agent)s:7980/; }
        %(more)s
    }
}
"""


def is_listening(ip: str, port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((ip, port)) == 0


def read(agent: Agent, path: str) -> Any:
    with urlopen(f"http://{agent.bind}:7980/{path}") as answer:
        return json.load(answer)


def lane(page: Page, name: str) -> Locator:
    return page.locator("#lanes .lane").filter(has=page.get_by_text(name, exact=True))


def is_drawn_from_the_right(part: Locator, name: str) -> bool:
    """Whether the first character of a name in the element is to the right of the name's last character."""
    script = """(part, name) => {
        const walker = document.createTreeWalker(part, NodeFilter.SHOW_TEXT);
        let text = walker.nextNode();
        while (!text.data.includes(name)) text = walker.nextNode();
        const left = (offset) => {
            const range = new Range();
            range.setStart(text, text.data.indexOf(name) + offset);
            range.setEnd(text, range.startOffset + 1);
            return range.getBoundingClientRect().left;
        };
        return left(0) > left(name.length - 1);
    }"""
    return bool(part.evaluate(script, name))


def row(page: Page, name: str) -> Locator:
    return page.locator("tbody tr").filter(has=page.locator("td.name").get_by_text(name, exact=True))


def expect_in_view(part: Locator, text: str | re.Pattern[str]) -> None:
    expect(part).to_have_text(text)
    # Sizes are fractions of pixels, so a whole element may measure slightly less than 1.
    expect(part).to_be_in_viewport(ratio=0.99)


def await_status(observer: Agent, name: str, status: str) -> None:
    block_until(f"{name} to be {status}", lambda: status in observer.ask("members", f"-name={name}"), PATIENCE)


class WebUi(BrowserTest):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.addCleanup(Process.kill_all)

    def start(self, name: str, *flags: str, join: Agent | None = None, rpc: str = "") -> Agent:
        ip = next(ADDRESSES)
        line = [f"-metrics-addr={ip}:7980", "-wire=native", *flags, *([f"-join={join.bind}"] if join else [])]
        agent = Agent(name, ip, rpc or f"{ip}:7373", line, folder=self.folder, log=self.folder / f"{ip}.log")
        agent.start(SWIM)
        return agent

    def proxy(self, agent: Agent, more: str = "") -> str:
        """Returns the address at which nginx serves the agent's web UI."""
        ip = next(ADDRESSES)
        (self.folder / "nginx.conf").write_text(NGINX % {"ip": ip, "agent": agent.bind, "more": more})
        Process(["nginx", "-p", self.folder, "-c", "nginx.conf", "-e", "nginx.log"])
        block_until("nginx", lambda: is_listening(ip, 8080), PATIENCE)
        return f"http://{ip}:8080/swim/"

    def open(self, place: Agent | str, alive: int, query: str = "", **options: Any) -> Page:
        page = self.new_page(**options)
        page.goto((place if isinstance(place, str) else f"http://{place.bind}:7980/") + query)
        expect(page.locator("#counts")).to_contain_text(f"{alive} alive")
        return page

    def await_snapshot(self, *names: str, state: str = "alive") -> None:
        def is_written() -> bool:
            lines = re.findall(rf"^{state}: (\S+)", (self.folder / "snapshot").read_text(), re.MULTILINE)
            return set(names) <= set(lines)

        block_until("the snapshot", is_written, PATIENCE)

    def test_markup_in_names_and_tags_is_shown_as_text(self) -> None:
        markup = "<img src=x onerror=document.body.remove()>"
        a = self.start("a", f"-tag=note={markup}")
        b = self.start(markup, "-tag=role=web", join=a)
        page = self.open(a, 2)
        expect(page.locator("td.name")).to_have_text([markup, "a"])
        expect(page.locator(".tags span")).to_have_text(["role=web", f"note={markup}"])
        b.kill()
        expect(lane(page, markup)).to_be_visible()
        expect(page.locator("img")).to_have_count(0)

    def test_joiners_are_escaped_only_outside_words_and_emoji(self) -> None:
        kept = ["می\u200cخواهم", "PDF\u200cها", "അവന്\u200d", "👩🏽\u200d💻", "🏳\ufe0f\u200d🌈"]
        escaped = {
            "we\u200db": r"we\u{200d}b",
            "\u200c\u200d": r"\u{200c}\u{200d}",
            "é\u202e\u200db": r"é\u{202e}\u{200d}b",
        }
        a = self.start(kept[0], *(f"-tag=t{index}={text}" for index, text in enumerate([*kept, *escaped])))
        page = self.open(a, 1)
        self.assertEqual(page.locator("td.name").text_content(), kept[0])
        shown = [text.partition("=")[2] for text in page.locator(".tags span").all_text_contents()]
        self.assertEqual(shown, [*kept, *escaped.values()])

    def test_the_header_shows_elections_encryption_and_doubt(self) -> None:
        a = self.start("a", "-election=cron:3", "-snapshot=snapshot")
        b = self.start("b", join=a)
        page = self.open(a, 2)
        expect(page.locator("#elections")).to_contain_text("No leader")
        expect(page.locator("#agent")).to_contain_text("not encrypted")
        expect(page.locator("td.since").last).to_contain_text("≥ ")
        b.kill()
        expect(page.locator("#banner")).to_contain_text("This list may be incomplete")

    def test_the_offered_command_asks_this_agent_about_the_failed_member(self) -> None:
        a = self.start("a", rpc=f"unix:{self.folder}/it's.sock")
        b = self.start("-it's <img> $HOME", join=a)
        page = self.open(a, 2)
        expect(page.locator("#why")).to_be_hidden()
        b.kill()
        expect(page.locator("#why")).to_contain_text("on the host of the agent “a”.")
        command = lane(page, b.name).locator("code").inner_text()
        expect(page.locator("td code").first).to_have_text(command)
        printed = subprocess.check_output(["sh", "-c", f'swim() {{ "$0" "$@"; }}; {command}', SWIM], text=True)
        self.assertIn(b.name, printed)

    def test_a_restart_and_the_agents_own_isolation_have_bars(self) -> None:
        a = self.start("a")
        b, c = (self.start(name, join=a) for name in "bc")
        page = self.open(a, 3)
        b.kill()
        b.start(SWIM)
        expect(lane(page, "b").locator(".restarted")).to_be_visible()
        for other in b, c:
            other.process.signal(signal.SIGSTOP)
        expect(lane(page, "a").locator(".cut-off")).to_be_visible()
        expect(page.locator("#changed")).to_contain_text("may have been healthy")

    def test_a_pause_of_the_agent_is_shown_and_does_not_stop_the_updates(self) -> None:
        a = self.start("a")
        b, c = (self.start(name, join=a) for name in "bc")
        page = self.open(a, 3)
        page.evaluate("""() => {
            const original = setTimeout;
            window.delays = [];
            window.setTimeout = (call, delay) => (call === read && delays.push(delay), original(call, delay));
        }""")
        a.process.signal(signal.SIGSTOP)
        expect(page.locator("#banner")).to_contain_text("this list may be out of date")
        await_status(b, "a", "failed")
        a.process.signal(signal.SIGCONT)
        expect(lane(page, "a").locator(".paused")).not_to_have_count(0)
        c.kill()
        expect(page.locator("#counts")).to_contain_text("1 failed")
        self.assertLessEqual(max(page.evaluate("delays")), 5000)
        photograph(page, "pause")

        page.get_by_label("Search").fill("failed")
        expect(lane(page, "a")).to_have_count(0)
        expect(page.locator("#changed")).to_contain_text("This agent was paused")

    def test_a_failure_that_is_over_within_a_moment_has_a_mark(self) -> None:
        a = self.start("a", "-log-level=warn")
        b = self.start("b\tb", "-zone=east", join=a)
        self.start("c", join=a)
        page = self.open(a, 3)
        b.process.signal(signal.SIGSTOP)
        # Ask without a pause, so that the member returns before the agent's events report the failure.
        deadline = time.monotonic() + PATIENCE
        while not read(a, "members?status=failed")["members"]:
            self.assertLess(time.monotonic(), deadline)
        b.process.signal(signal.SIGCONT)
        expect(lane(page, r"b\u{9}b").locator(".failed")).to_be_visible()
        expect(page.locator("#lanes h3").last).to_have_text("east")
        expect(page.locator("#counts")).to_have_text("3 alive")
        page.get_by_label("Show times").check()
        photograph(page, "moment")

    def test_changes_while_the_agent_was_down_have_no_exact_time_and_no_lane(self) -> None:
        b = self.start("b")
        a = self.start("a", "-snapshot=snapshot", join=b)
        dead, gone, back = (self.start(name, join=b) for name in ("dead", "gone", "back"))
        self.await_snapshot("dead", "gone", "back")
        back.kill()
        self.await_snapshot("back", state="not-alive")
        a.kill()
        dead.kill()
        gone.ask("leave")
        back.start(SWIM)
        statuses = {"dead": "failed", "gone": "left", "back": "alive"}
        for name, status in statuses.items():
            await_status(b, name, status)
        a.start(SWIM)
        page = self.open(a, 3, viewport=DESKTOP)
        page.get_by_label("Show times").check()
        for name, status in statuses.items():
            with self.subTest(status):
                expect_in_view(row(page, name).locator(".status"), status)
                expect_in_view(row(page, name).locator(".since"), VAGUE)
        expect_in_view(page.locator("#changed"), re.compile("^No member has changed"))
        photograph(page, "downtime")

    def test_the_banner_stays_until_the_members_of_the_snapshot_are_accounted_for(self) -> None:
        b = self.start("b")
        a = self.start("a", "-snapshot=snapshot", join=b)
        c = self.start("c", join=b)
        self.await_snapshot("b", "c")
        page = self.open(a, 3)
        a.kill()
        c.kill()
        await_status(b, "c", "failed")
        expect(page.locator("#banner")).to_contain_text("No answer")
        page.evaluate("""() => {
            window.unwarned = new Set();
            const [banner, counts] = ["#banner", "#counts"].map((name) => document.querySelector(name));
            const note = () => banner.textContent || unwarned.add(counts.textContent);
            new MutationObserver(note).observe(document.body, { subtree: true, childList: true });
        }""")
        a.start(SWIM)
        expect_in_view(page.locator("#banner"), re.compile("may be incomplete: .* members in its snapshot"))
        expect_in_view(row(page, "c").locator(".status"), "failed")
        expect(page.locator("#banner")).to_be_empty()
        self.assertEqual(page.evaluate("[...unwarned]"), ["1 failed2 alive"])

    def test_a_failure_during_a_pause_of_the_agent_has_no_exact_time(self) -> None:
        a = self.start("a")
        b, c = (self.start(name, join=a) for name in "bc")
        page = self.open(a, 3, viewport=DESKTOP)
        page.get_by_label("Show times").check()
        a.process.signal(signal.SIGSTOP)
        c.kill()
        expect(page.locator("#banner")).to_contain_text("No answer")
        await_status(b, "c", "failed")
        a.process.signal(signal.SIGCONT)
        expect(row(page, "c").locator(".status")).to_have_text("failed")
        expect(page.locator("#banner")).to_be_empty()
        expect_in_view(row(page, "c").locator(".since"), VAGUE)
        expect_in_view(lane(page, "c").locator(".times li").last, re.compile(f"^failed at {TIME}.* or earlier, for ≥ "))
        photograph(page, "late")

    def test_the_list_is_dimmed_even_if_the_browsers_clock_is_set_back(self) -> None:
        a = self.start("a")
        page = self.open(a, 1)
        expect(page.locator("table")).to_have_css("opacity", "1")
        a.process.signal(signal.SIGSTOP)
        page.evaluate("() => { const original = Date.now; Date.now = () => original() - 3600000; }")
        expect_in_view(page.locator("#banner"), re.compile("^No answer since"))
        expect(page.locator("table")).to_be_in_viewport()
        self.assertTrue(page.evaluate(IS_DIMMED))

    def test_a_silent_member_has_a_time_and_the_filter_finds_it(self) -> None:
        a = self.start("a", "-stall-tolerance=60s")
        b = self.start("b", "-stall-tolerance=60s", join=a)
        page = self.open(a, 2)
        b.process.signal(signal.SIGSTOP)
        expect(page.locator("td.status").first).to_have_text("silent")
        with self.subTest("time"):
            expect(page.locator("[data-status=silent] .since")).to_have_text(re.compile(r"^[1-9]\d* s$"))
            silent, alive = (int(text.split()[0]) for text in page.locator("td.since").all_text_contents())
            self.assertLess(silent, alive - 10)
        photograph(page, "silent")
        for status, found in ("silent", ["b"]), ("alive", ["b", "a"]), ("degraded", []):
            page.goto(f"http://{a.bind}:7980/?status={status}")
            expect(page.locator("#source")).to_contain_text("As seen by")
            self.assertEqual(page.locator("td.name").all_text_contents(), found, status)

    def test_a_leaving_member_has_a_time(self) -> None:
        a = self.start("a", "-stall-tolerance=60s")
        b = self.start("b", "-stall-tolerance=60s", join=a)
        page = self.open(a, 2)
        b.process.signal(signal.SIGSTOP)
        a.ask("force-leave", "b")
        expect(page.locator("[data-status=leaving] .since")).to_have_text(re.compile(r"^≥ [1-9]\d* s$"))

    def test_the_title_and_the_icon_show_that_there_is_no_answer(self) -> None:
        a = self.start("a")
        page = self.open(a, 1)
        icon = page.locator("link[rel=icon]")
        expect(page).to_have_title("1 alive · Members")
        usual = icon.get_attribute("href")
        a.kill()
        expect(page).to_have_title("No answer · Members")
        expect(icon).not_to_have_attribute("href", usual)
        # This fails unless the icon is an image that the page may load.
        icon.evaluate("icon => Object.assign(new Image(), { src: icon.href }).decode()")
        a.start(SWIM)
        expect(page).to_have_title("1 alive · Members")
        expect(icon).to_have_attribute("href", usual)

    def test_the_list_of_a_resumed_tab_is_dimmed_until_it_is_current(self) -> None:
        page = self.open(self.start("a"), 1)
        expect(page.locator("table")).to_have_css("opacity", "1")
        at_next_request = page.evaluate(f"""() => new Promise((resolve) => {{
            const original = fetch;
            window.fetch = (...request) => (resolve([{IS_DIMMED}, document.title]), original(...request));
            // As in a suspended tab, no timer fires in the meantime.
            for (const end = Date.now() + 11000; Date.now() < end; );
        }})""")
        self.assertEqual(at_next_request, [True, "1 alive · Members"])
        expect(page.locator("table")).to_have_css("opacity", "1")

    def test_slow_answers_are_not_dimmed_for_good(self) -> None:
        page = self.open(self.start("a"), 1)
        page.evaluate("""() => {
            const original = fetch;
            const slowly = () => new Promise((resolve) => setTimeout(resolve, 5500));
            window.fetch = (...request) => slowly().then(() => original(...request));
        }""")
        expect(page.locator("table")).not_to_have_css("opacity", "1")
        expect(page.locator("table")).to_have_css("opacity", "1")

    def test_the_list_of_a_resumed_agent_is_dimmed_until_it_is_current(self) -> None:
        a = self.start("a")
        b, c = (self.start(name, join=a) for name in "bc")
        page = self.open(a, 3)
        a.process.signal(signal.SIGSTOP)
        c.kill()
        expect(page.locator("#banner")).to_contain_text("this list may be out of date")
        await_status(b, "c", "failed")
        page.evaluate(f"""() => {{
            window.views = [];
            const [banner, counts] = ["#banner", "#counts"].map((name) => document.querySelector(name));
            const note = () => banner.textContent.includes("No answer") || views.push([{IS_DIMMED}, counts.innerText]);
            new MutationObserver(note).observe(document.body, {{ subtree: true, childList: true, attributes: true }});
        }}""")
        a.process.signal(signal.SIGCONT)
        expect(page.locator("#counts")).to_contain_text("1 failed")
        expect(page.locator("table")).to_have_css("opacity", "1")
        views = page.evaluate("views")
        self.assertTrue(views[0][0], views)
        self.assertTrue(all(is_dimmed or "1 failed" in counts for is_dimmed, counts in views), views)

    def test_a_restarted_agent_says_since_when_it_has_been_watching(self) -> None:
        a = self.start("a")
        b = self.start("b", join=a)
        page = self.open(a, 2)
        b.kill()
        expect(page.locator("#watching")).to_contain_text(re.compile(rf"for (\d\d+|[3-9]) s, since .*{TIME}"))
        since = re.search(TIME, page.locator("#watching").inner_text())[0]
        expect(page.locator("#counts")).to_contain_text("1 failed")
        a.kill()
        a.start(SWIM)
        expect(page.locator("#counts")).to_have_text("1 alive")
        expect(page.locator("#watching")).to_contain_text("Members that failed before then may be missing")
        expect(page.locator("#watching")).not_to_contain_text(since)

    def test_the_timeline_says_what_a_filter_or_a_search_hides(self) -> None:
        a = self.start("a")
        self.start("web", "-tag=role=web", join=a)
        db = self.start("db", "-tag=role=db", join=a)
        filtered, searched = self.open(a, 1, "?tag=role=web"), self.open(a, 3)
        searched.get_by_label("Search").fill("role=web")
        db.kill()
        for page, scope in (filtered, "filter"), (searched, "search"):
            expect(page.locator("#changed")).to_contain_text(f"covers only the {scope}. No matching member has changed")
            expect(page.locator("#changed")).to_contain_text(re.compile(r"\d other members? ha(s|ve) changed"))
        photograph(filtered, "filter")

    def test_a_whole_tag_matches_exactly(self) -> None:
        a = self.start("a", "-tag=role=web", "-tag=note=on call")
        self.start("hook", "-tag=role=webhook", "-tag=old-role=web", "-tag=note=on", join=a)
        page = self.open(a, 2)
        for words, found in [
            ("role=web", ["a"]),
            ("role=webhook", ["hook"]),
            ("role=we", []),
            ("role=", ["a", "hook"]),
            ("ALIVE role=web", ["a"]),
            ("role=Web", []),
            ("web", ["a", "hook"]),
            ("note=on call", ["a"]),
            ("note=on", ["hook"]),
        ]:
            page.get_by_label("Search").fill(words)
            self.assertEqual(page.locator("td.name").all_text_contents(), found, words)

    def test_a_whole_column_matches_exactly(self) -> None:
        a = self.start("web-1", "-zone=eu-west-1a")
        b = self.start("web-10", "-zone=eu-west-1ab", "-tag=status=new", join=a)
        gone = self.start("old web", join=a)
        page = self.open(a, 3)
        gone.kill()
        expect(lane(page, "old web")).to_be_visible()
        for words, found in [
            ("name=web-1", ["web-1"]),
            ("name=web", []),
            ("name=old web", ["old web"]),
            ("web-1", ["web-1", "web-10"]),
            ("zone=eu-west-1a", ["web-1"]),
            ("zone=", ["web-1", "web-10"]),
            ("zone", []),
            ("status=failed", ["old web"]),
            ("status=fail", []),
            ("status=new", ["web-10"]),
            ("status=alive zone=eu-west-1ab", ["web-10"]),
            (f"address={b.bind}", ["web-10"]),
            (f"address={b.bind}:7946", ["web-10"]),
            (f"address={b.bind}:79", []),
        ]:
            page.get_by_label("Search").fill(words)
            self.assertEqual(page.locator("td.name").all_text_contents(), found, words)
            self.assertEqual(lane(page, "old web").count(), found.count("old web"), words)
        self.assertIn("name=web-1", page.get_by_label("Search").get_attribute("placeholder"))

    def test_a_search_that_nearly_matches_gets_a_hint(self) -> None:
        a = self.start("a", "-tag=role=web", "-tag=note=on call")
        self.start("hook", "-tag=role=webhook", join=a)
        page = self.open(a, 2, viewport=PHONE)
        for words, hint in [
            ("role=Web", " Did you mean role=web?"),
            ("alive Note=On call", " Did you mean note=on call?"),
            ("role=we", " Did you mean role=web or role=webhook?"),
            ("role=web name=Hook", " Did you mean name=hook?"),
            ("role=web name=hook", ""),
            ("role=db", ""),
        ]:
            page.get_by_label("Search").fill(words)
            expect_in_view(page.locator("#notice"), f"No member matches the search.{hint}")

    def test_the_address_keeps_the_search_and_the_other_controls(self) -> None:
        a = self.start("a", "-tag=note=R&D #1+2")
        self.start("b", join=a)
        page = self.open(a, 2, "?status=alive")
        plain = page.url
        page.get_by_label("Search").fill("note=R&D #1+2")
        page.get_by_label("Order").select_option("name")
        page.get_by_label("Show times").check()
        page.reload()
        expect_in_view(page.locator("tbody .name"), "a")
        expect(page.get_by_label("Search")).to_have_value("note=R&D #1+2")
        expect(page.get_by_label("Order")).to_have_value("name")
        expect(page.get_by_label("Show times")).to_be_checked()
        expect_in_view(page.locator("#filter b"), "status=alive")

        page.evaluate("location.hash = 'search=name=b&order=none'")
        expect_in_view(page.locator("tbody .name"), "b")
        expect(page.get_by_label("Order")).to_have_value("status")
        page.get_by_label("Search").fill("")
        self.assertEqual(page.evaluate("location.href"), plain)

    def test_long_names_are_shown_whole_and_nothing_is_wider_than_the_screen(self) -> None:
        a = self.start("a", "-zone=eu-west-1a")
        names = [f"ip-10-0-1-{host}.eu-west-1.compute.internal" for host in (23, 24)] + ["x" * 120 + "-1"]
        others = [self.start(name, "-zone=eu-west-1b", "-tag=role=web", join=a) for name in names]
        page = self.open(a, 4)
        for other in others:
            other.kill()
        expect(page.locator("#lanes .failed")).to_have_count(3)
        for screen, has_times in itertools.product([{"width": 1100, "height": 800}, PHONE], [False, True]):
            page.set_viewport_size(screen)
            page.get_by_label("Show times").set_checked(has_times)
            for part in [page.locator("html"), *(lane(page, name).locator(".name") for name in names)]:
                self.assertTrue(part.evaluate("part => part.scrollWidth <= part.clientWidth"))
            self.assertGreater(page.locator(".track").first.bounding_box()["width"], screen["width"] / 4)
            photograph(page.locator("body"), f"names-{screen['width']}-{has_times}")

    def test_many_lanes_are_thin_until_the_times_are_shown(self) -> None:
        a, page = self.start("a"), self.new_page()
        status = read(a, "status")
        change = {"zone": None, "from": "alive", "to": "failed", "restart": False, "exact": True}
        changes = [{**change, "name": f"web-{index}", "age_ms": 50_000 - 1000 * index} for index in range(41)]
        status["timeline"] |= {"changes": changes, "span_ms": 60_000, "uptime_ms": 60_000}
        (self.folder / "status").write_text(json.dumps(status))
        page.goto(self.proxy(a, "location = /swim/status { alias status; }"))
        expect(page.locator("#lanes .failed")).to_have_count(41)
        expect(lane(page, "web-7").locator(".name")).to_be_hidden()
        photograph(page, "thin")
        page.get_by_label("Show times").check()
        expect(lane(page, "web-7").locator(".name")).to_be_visible()
        expect(lane(page, "web-7").locator(".times")).to_contain_text("failed at")

    def test_the_keyboard_reaches_the_time_of_a_change(self) -> None:
        a = self.start("a")
        b = self.start("b", join=a)
        page = self.open(a, 2, viewport=PHONE)
        b.kill()
        expect(lane(page, "b").locator(".failed")).to_be_visible()
        page.get_by_label("Search").focus()
        for key in "Tab", "Tab", "Tab", "Space":
            page.keyboard.press(key)
        expect(lane(page, "b").get_by_text(re.compile(f"failed at {TIME}"))).to_be_visible()
        expect(page.locator("td.since").first).to_have_text(re.compile(f"since .*{TIME}"))

    def test_the_keyboard_reaches_and_selects_each_command(self) -> None:
        a = self.start("a")
        b = self.start("b", join=a)
        self.start("c", join=a)
        page = self.open(a, 3)
        b.kill()
        expect(page.locator("code:not(:empty)")).to_have_count(2)
        page.get_by_label("Show times").focus()
        for command in lane(page, "b").locator("code"), page.locator("[data-status=failed] code"):
            page.keyboard.press("Tab")
            expect(command).to_be_focused()
            self.assertEqual(page.evaluate("getSelection().toString()"), f"swim why -rpc-addr={a.rpc_address} b")
        photograph(page, "keyboard")
        page.keyboard.press("Tab")
        expect(page.locator("code:empty:focus")).to_have_count(0)

    def test_the_focus_stays_on_a_command_when_other_members_change(self) -> None:
        a = self.start("a")
        b, c, d = (self.start(name, f"-zone={zone}", join=a) for name, zone in zip("bcd", "xyy", strict=True))
        self.start("e", join=a)
        page = self.open(a, 5, viewport=DESKTOP)

        def expect_focus_on_d() -> None:
            command = f"swim why -rpc-addr={a.rpc_address} d"
            expect_in_view(page.locator("code:focus"), command)
            self.assertEqual(page.evaluate("getSelection().toString()"), command)

        for other in c, d:
            other.kill()
            expect(row(page, other.name).locator(".status")).to_have_text("failed")
        row(page, "c").locator("code").focus()
        page.keyboard.press("Tab")
        expect_focus_on_d()
        c.start(SWIM)
        expect(row(page, "c").locator(".status")).to_have_text("alive")
        expect_focus_on_d()
        expect(page.locator("tbody .name")).to_have_text(list("dabce"))

        # The zone of this member appears above the lane with the focus.
        lane(page, "d").locator("code").focus()
        b.kill()
        expect(lane(page, "b").locator(".failed")).to_be_visible()
        expect_focus_on_d()

    def test_the_labels_of_the_axis_do_not_overlap(self) -> None:
        a = self.start("a")
        b = self.start("b", join=a)
        page = self.open(a, 2, locale="en-US", timezone_id="Asia/Kolkata")
        b.kill()
        expect(page.locator("#axis")).to_be_visible()
        script = """labels => labels.map((label) => {
            const range = new Range();
            range.selectNodeContents(label);
            const { left, right } = range.getBoundingClientRect();
            return [left, right];
        })"""
        for width in 320, 360, 720, 1100, 1400:
            page.set_viewport_size({"width": width, "height": 800})
            edges = list(itertools.chain(*page.locator("#axis span:visible").evaluate_all(script)))
            self.assertGreaterEqual(len(edges), 6)
            self.assertEqual(edges, sorted(edges), width)
            photograph(page, f"axis-{width}")

    def test_a_number_before_a_hebrew_word_differs_from_a_number_after_it(self) -> None:
        names = ["שרת-12", "12-שרת"]
        a = self.start("a")
        others = [self.start(name, f"-tag=host={name}", join=a) for name in names]
        for other in others:
            page = self.open(other, 1, f"?name={other.name}")
            for part in "td.name", ".tags span", "#source", "#filter b":
                self.assertTrue(is_drawn_from_the_right(page.locator(part), other.name), part)
        page = self.open(a, 3)
        for other in others:
            other.kill()
            expect(lane(page, other.name).locator(".failed")).to_be_visible()
            for part in page.locator("code, .name").filter(has_text=other.name).all():
                self.assertTrue(is_drawn_from_the_right(part, other.name), part)
        photograph(page, "hebrew")
        page.set_viewport_size(PHONE)
        photograph(page.locator("body"), "hebrew-phone")

    def test_a_hebrew_date_is_read_from_the_right(self) -> None:
        page = self.open(self.start("a"), 1, locale="he-IL", timezone_id="UTC")
        page.get_by_label("Show times").check()
        script = r"""(part) => {
            const walker = document.createTreeWalker(part, NodeFilter.SHOW_TEXT);
            let text = walker.nextNode();
            while (!/\p{sc=Hebrew}/u.test(text.data)) text = walker.nextNode();
            const date = text.data.match(/(\d+) (\p{sc=Hebrew}\S*) (\d{4}), (\d+:\d+:\d+)/du);
            return date.indices.slice(1).map(([start, end]) => {
                const range = new Range();
                range.setStart(text, start);
                range.setEnd(text, end);
                return range.getBoundingClientRect().left;
            });
        }"""
        for part in page.locator("#watching"), page.locator("td.since"):
            expect_in_view(part, re.compile(f"since [^\u2068]*{TIME}"))
            day, month, year, hour = part.evaluate(script)
            self.assertTrue(day > month > year > hour, (day, month, year, hour))
        self.assertRegex(page.locator("td.since").get_attribute("title"), f"^since \u2068.*{TIME}.*\u2069$")
        photograph(page, "hebrew-date")

    def test_the_refusal_of_a_host_name_first_offers_localhost(self) -> None:
        a, page = self.start("a"), self.new_page(viewport=PHONE)
        # These browsers resolve no names, so the proxy sends the header that they would send through a tunnel.
        tunnel = "location /swim/%s/ { proxy_pass http://%s:7980/; proxy_set_header Host %s:7980; }"
        address = self.proxy(a, "".join(tunnel % (host, a.bind, host) for host in ("web-1", "localhost")))
        page.goto(f"{address}web-1/")
        expect_in_view(page.locator("pre"), re.compile(r'"web-1"\. Write localhost .* web_hosts'))
        page.goto(f"{address}localhost/")
        expect_in_view(page.locator("#counts"), "1 alive")

    def test_the_address_may_contain_credentials(self) -> None:
        digest = base64.b64encode(hashlib.sha1(b"secret").digest()).decode()
        (self.folder / "users").write_text(f"ops:{{SHA}}{digest}\n")
        address = self.proxy(self.start("a"), "auth_basic swim; auth_basic_user_file users;")
        page = self.open(address.replace("//", "//ops:secret@"), 1)
        page.get_by_label("Search").fill("name=a")
        page.reload()
        expect_in_view(page.locator("tbody .name"), "a")
        expect(page.get_by_label("Search")).to_have_value("name=a")
        expect(page.locator("#banner")).to_be_empty()

    def test_behind_a_proxy_a_stopped_agent_gets_one_sentence(self) -> None:
        a = self.start("a")
        page = self.open(self.proxy(a), 1)
        expect(page.locator("#banner")).to_be_empty()
        a.stop()
        sentence = r"out of date\. HTTP 502: the proxy cannot reach the agent\.$"
        expect(page.locator("#banner")).to_have_text(re.compile(sentence))
        photograph(page, "proxy")
        a.start(SWIM)
        expect(page.locator("#banner")).to_be_empty()

    def test_behind_a_proxy_that_blocks_the_status_the_members_are_listed(self) -> None:
        page = self.open(self.proxy(self.start("a"), "location = /swim/status { return 403; }"), 1)
        expect(page.locator("td.name")).to_have_text("a")
        expect(page.locator("#banner")).to_contain_text("Cannot read /status")

    def test_only_the_agents_own_errors_are_quoted(self) -> None:
        rules = """
            default_type text/html;
            if ($request_uri = /swim/members?name=refused) { return 403; }
            if ($request_uri = /swim/members?name=login) { return 200 "<html>Log in</html>"; }
        """
        address, page = self.proxy(self.start("a"), rules), self.new_page()
        for name, banner in [
            ("(", re.compile("^The agent says: 400 Bad Request: ")),
            ("refused", "HTTP 403: a proxy has refused the request."),
            ("login", "A proxy has answered instead of the agent. Reload this page."),
        ]:
            page.goto(f"{address}?name={name}")
            expect(page.locator("#banner")).to_have_text(banner)


unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
