"""Drives the playground and the site in a browser, from `file://`. Any error in the browser's console fails the test.

    browser_test.py SITE NATIVE [ARGUMENT OF UNITTEST ...]

SITE is the result of `docs/playground/build`, and NATIVE the example `playground`. `.ci/full playground` runs this in
both browsers.
"""

import gzip
import json
import re
import subprocess
import sys
import unittest
from pathlib import Path
from urllib.parse import quote, urlsplit

sys.path.insert(1, str(Path(__file__).resolve().parents[3] / "swim-agent/tests/browser"))

from browsers import BrowserTest, launch, photograph
from playwright.sync_api import Locator, Page, expect

SITE, NATIVE = (Path(argument).resolve() for argument in sys.argv[1:3])
ADDRESS = (SITE / "docs/playground.html").as_uri()
DOWNLOAD_MAX = 1_300_000
# The colour in the middle of member n0, which is at the top of a ring.
TOP_PIXEL = """ring => {
    const y = (ring.height - Math.min(ring.width, ring.height)) / 2 + 24 * devicePixelRatio;
    return [...ring.getContext("2d").getImageData(ring.width / 2, y, 1, 1).data].join();
}"""

# The highlights of a search: their texts, and whether each is a whole word.
MARKS = r"""() => [...document.querySelectorAll("mark")].map(mark => {
    const around = (mark.previousSibling?.data?.at(-1) ?? "") + (mark.nextSibling?.data?.at(0) ?? "");
    return [mark.textContent.toLowerCase(), !/\w/.test(around)];
})"""


def native_digests(link, now):
    requests = [{"open": link}, {"advance": {"until": now, "selected": 0}}]
    answers = subprocess.check_output([NATIVE], input="\n".join(map(json.dumps, requests)), text=True)
    return " ".join(side["digest"] for side in json.loads(answers.splitlines()[1])["sides"])


def follow(page: Page, link: str) -> None:
    page.evaluate("link => location.hash = link", link)


def retype(field: Locator, text: str) -> None:
    """In Firefox, Playwright's `fill` appends to a number instead of replacing it."""
    field.press("Control+a")
    field.press_sequentially(text)


class Playground(BrowserTest):
    def open(self, link="", **options):
        page = self.new_page(**options)
        faults = self.faults
        page.on("console", lambda message: message.type == "error" and faults.append(message.text))
        page.on("request", lambda it: it.url.startswith(("file:", "blob:", "data:")) or faults.append(it.url))
        page.goto(f"{ADDRESS}#{link}")
        page.wait_for_selector("#pg-live[data-digests]")
        return page

    def press(self, page, name):
        page.get_by_role("button", name=name, exact=True).click()

    def expect_both(self, page, text, part=" .result"):
        for side in "serf", "native":
            expect(page.locator(f"#pg-{side}{part}")).to_contain_text(text)

    def measure(self, page: Page, **inputs: int) -> None:
        for name, value in inputs.items():
            retype(page.locator(f"#pg-inputs [name={name}]"), str(value))
        self.press(page, "Measure")

    def receive(self, address: str, **options) -> Page:
        """Opens an address as its receiver does, and waits until nothing is left that could scroll the page."""
        page = self.new_page(**options)
        page.goto(address)
        page.wait_for_selector("#pg-live[data-digests]")
        if "search=" in address:
            page.wait_for_selector("#mdbook-searchresults a", state="attached")
        page.evaluate("document.fonts.ready.then(() => new Promise(requestAnimationFrame))")
        return page

    def expect_same_run(self, address: str, link: str) -> Page:
        """Opens an address, and compares the clusters, which must be in view, with those of `link`."""
        page = self.receive(address)
        self.assertEqual(page.locator("#pg-notice").text_content(), "", address)
        for part in page.locator("#pg-story, .ring").all():
            expect(part).to_be_in_viewport(ratio=0.9)
        now, digests = self.stop_clock(page)
        self.assertEqual(digests, native_digests(link, now))
        return page

    def stop_clock(self, page):
        """Returns the time and the digests at which it has stopped."""
        page.select_option("#pg-clock", "stopped")
        expect(page.locator("#pg-time")).to_contain_text("stopped")
        live = page.locator("#pg-live")
        return int(live.get_attribute("data-now")), live.get_attribute("data-digests")

    def test_every_action_works_and_its_link_replays_as_a_native_run(self):
        page = self.open("members=10&do=")
        page.select_option("#pg-clock", "10 times as fast")
        for member, button, result in [
            ("n1", "Send an event", "All 10 have the event after"),
            ("n2", "Kill", "All 9 know of the failure after"),
            ("n3", "Unplug", "All 8 know of the failure after"),
            ("n4", "Pause 2 s", "0 of 7 have wrongly reported it as failed"),
            ("n5", "Pause 10 s", "have wrongly reported it as failed"),
            ("n5", "Cut a third off", "list the whole other side as failed after"),
            ("n2", "Heal and restart", "list all members as alive after"),
        ]:
            page.select_option("#pg-member", member)
            self.press(page, button)
            self.expect_both(page, result)
        self.expect_both(page, "n2's view: 10 alive", "-view")
        page.locator("#pg-loss").fill("20")
        expect(page.locator("#pg-story")).to_have_text("The network loses 20 % of the packets.")

        link = urlsplit(page.url).query
        verbs = re.findall(r"\d-([a-z]+)", link.partition("do=")[2])
        self.assertEqual(verbs, ["event", "kill", "unplug", "stall", "pause", "cut", "heal", "loss"])
        now, digests = self.stop_clock(page)
        self.assertEqual(digests, native_digests(link, now))

        replayed = self.open(link)
        expect(replayed.locator("#pg-notice")).to_be_empty()
        replayed.select_option("#pg-clock", "10 times as fast")
        expect(replayed.locator("#pg-story")).to_contain_text("loses 20 %")
        now, digests = self.stop_clock(replayed)
        self.assertEqual(digests, native_digests(link, now))

    def test_the_first_run_shows_real_agents_beside_the_simulated_ones(self):
        page = self.open()
        self.expect_both(page, "All 30 have the event after")
        manual = (SITE / "docs/performance.html").read_text(encoding="utf-8")
        for side in "serf", "native":
            (time,) = re.findall(r"[\d.]+ ms", page.locator(f"#pg-{side} .remark").inner_text())
            self.assertIn(f">{time}<", manual)

    def test_the_run_can_be_changed_and_repeated(self):
        page = self.open("members=10&seed=5&do=0-kill-1")
        self.stop_clock(page)
        self.press(page, "Replay")
        first = self.stop_clock(page)
        self.assertEqual(first, (0, native_digests("members=10&seed=5&do=0-kill-1", 0)))
        self.press(page, "New seed")
        self.assertNotEqual(self.stop_clock(page), first)
        self.assertTrue(page.url.endswith("&do=0-kill-1"))
        self.press(page, "Start over")
        self.assertTrue(page.url.endswith("&do="))
        page.select_option("#pg-size", "100")
        self.expect_both(page, "n0's view: 100 alive", "-view")

    def test_a_click_selects_a_member_and_an_impossible_action_is_explained(self):
        page = self.open("members=10&do=0-kill-5")
        ring = page.locator("#pg-native .ring")
        size = ring.bounding_box()
        lowest = (size["height"] + min(size["width"], size["height"])) / 2 - 24
        ring.click(position={"x": size["width"] / 2, "y": lowest})
        self.expect_both(page, "n5 has stopped.", "-view")
        self.press(page, "Send an event")
        expect(page.locator("#pg-notice")).to_contain_text("n5 has stopped, so select another member")

    def test_bad_links_get_a_message_as_text(self):
        page = self.open("members=7")
        expect(page.locator("#pg-notice")).to_contain_text("must be 10, 30 or 100")
        for link, message in [
            ("do=0-<img/src=x>", "is not an action"),
            ("do=" + "0-cut_" * 100_000, "more than 2500 characters"),
            ("version=0.0.1-abc&members=10", "This link is from build 0.0.1-abc"),
            ("members=10&do=0-kill-1_0-event-1", "An action of this link was skipped: n1 has stopped"),
        ]:
            follow(page, link)
            expect(page.locator("#pg-notice")).to_contain_text(message)
            self.assertEqual(page.locator("#pg-notice *").count(), 0)

    def test_a_shared_link_survives_percent_encoding_and_reveals_a_cut(self) -> None:
        page = self.open("members=10&do=")
        self.stop_clock(page)
        self.press(page, "Send an event")
        self.press(page, "Cut a third off")
        link = urlsplit(page.url).query
        encoded = quote(link, safe="")
        for whole in encoded, quote(encoded), link.replace("&", "%26"):
            follow(page, "members=7")
            expect(page.locator("#pg-notice")).not_to_be_empty()
            follow(page, whole)
            expect(page.locator("#pg-next")).to_contain_text("n0 sends an event.")
            expect(page.locator("#pg-notice")).to_be_empty()
        for cut in link.rpartition("_")[0], link.partition("&seed")[0], encoded[: encoded.rindex("%") + 2], link[:3]:
            other = self.open(cut)
            expect(other.locator("#pg-notice")).to_contain_text("cut short" if len(cut) > 3 else "cannot be played")
            expect(other.locator("#pg-story")).to_contain_text("calm")
            expect(other.locator("#pg-next")).to_be_empty()
            other.close()

    def test_the_address_keeps_the_run_through_headings_and_searches(self) -> None:
        link = "members=10&seed=5&do=0-kill-1"
        page = self.open(link)
        page.get_by_role("link", name="What you see").last.click()
        self.assertTrue(page.url.endswith("#what-you-see"))
        receiver = self.expect_same_run(page.url, link)
        receiver.close()

        self.stop_clock(page)
        self.press(page, "Cut a third off")
        before = self.stop_clock(page)
        link = urlsplit(page.url).query
        page.get_by_role("link", name="What to keep in mind").last.click()
        page.click("#mdbook-search-toggle")
        page.keyboard.type("gossip")
        expect(page).to_have_url(re.compile("search=gossip"))
        self.expect_same_run(f"{page.url}&utm_source=chat", link).close()
        page.go_back()
        self.assertEqual(self.stop_clock(page), before, "the run has not begun again")

    def test_a_shared_address_with_a_section_shows_its_run_or_its_damage(self) -> None:
        page = self.open("members=10&seed=5&do=0-kill-1")
        self.press(page, "Copy link")
        page.get_by_role("link", name="Convergence").last.click()
        expect(page.locator("#convergence")).to_be_in_viewport()
        expect(page.locator("#pg-story")).not_to_be_in_viewport()
        with_section = page.url
        page.close()
        for address, screen in [
            (with_section, {"width": 375, "height": 553}),
            (with_section.replace("#", "&search=gossip#"), {"width": 1280, "height": 720}),
        ]:
            whole = self.receive(address, viewport=screen)
            expect(whole.locator("#pg-story")).to_contain_text("n1 is killed")
            expect(whole.locator("#pg-story")).to_be_in_viewport(ratio=0.9)
            whole.close()
            damaged = self.receive(address.replace("kill-1", "kill-2"), viewport=screen)
            expect(damaged.locator("#pg-notice")).to_contain_text("cut short or changed")
            expect(damaged.locator("#pg-notice")).to_be_in_viewport(ratio=0.9)
            damaged.close()
        expect(self.open("convergence").locator("#convergence")).to_be_in_viewport()

    def test_an_intact_run_plays_whatever_happened_to_the_end_of_its_address(self) -> None:
        link = "members=10&seed=5&do=0-kill-1"
        page = self.open(link)
        self.press(page, "Copy link")
        shared = page.url
        page.close()
        for end in "#conver", "#c", "#convergence)", ")", ").", "”":
            self.expect_same_run(shared + end, link).close()
        self.expect_same_run(shared.replace("?", "#") + ")", link).close()

        without_run = self.receive(f"{ADDRESS}#conver")
        expect(without_run.locator("#pg-story")).to_have_text("n0 sends an event.")
        expect(without_run.locator("#pg-notice")).to_be_empty()
        for cut in shared.removesuffix("1") + ")", f"{ADDRESS}?che":
            notice = self.receive(cut).locator("#pg-notice")
            expect(notice).to_contain_text("cannot be played")
            expect(notice).to_be_in_viewport(ratio=0.9)

    def test_a_result_says_what_became_of_a_paused_member(self) -> None:
        page = self.open("members=10&do=", viewport={"width": 375, "height": 553})
        self.stop_clock(page)
        self.press(page, "Pause 10 s")
        page.select_option("#pg-member", "n1")
        self.press(page, "Send an event")
        self.expect_both(page, "n0 is paused.", " .remark")
        place = page.locator("#pg-member").evaluate("it => it.offsetTop")
        page.select_option("#pg-clock", "10 times as fast")
        follow(page, urlsplit(page.url).query)
        self.expect_both(page, re.compile(r"^n0 was paused, and got the event after \d\d\.\d s\.$"), " .remark")
        self.expect_both(page, "All 9 have the event after")
        expect(page.locator("#pg-outcome")).to_contain_text("n0 was paused, and got the event")
        photograph(page, "paused-member")
        self.assertLess(page.locator("#mdbook-menu-bar").bounding_box()["y"], 1, "the bar covers no result")
        for part in page.locator(".result, .remark").all():
            expect(part).to_be_in_viewport(ratio=0.9)
        self.assertEqual(page.locator("#pg-native .ring").evaluate(TOP_PIXEL), "11,107,184,255", "n0 knows")
        self.assertEqual(page.locator("#pg-member").evaluate("it => it.offsetTop"), place)

    def test_a_result_names_every_member_that_it_does_not_count(self) -> None:
        page = self.open("members=10&do=")
        self.stop_clock(page)
        for actions, result, remark in [
            ("0-unplug-3_0-event-0", "of 9 have the event", "n3 has stopped."),
            ("0-pause-3_0-pause-4_0-kill-0", "0 of 7 know", "n3 and n4 are paused."),
            ("0-cut_0-kill-1_0-kill-0", "0 of 5 know", "n1 has stopped. n7, n8 and n9 are cut off."),
        ]:
            follow(page, f"members=10&do={actions}")
            self.expect_both(page, result)
            self.expect_both(page, remark, " .remark")
            expect(page.locator("#pg-native .remark")).to_be_in_viewport(ratio=0.9)

    def test_the_button_copies_a_link_to_the_run(self) -> None:
        page = self.open("members=10&seed=5&do=0-kill-1")
        self.press(page, "Copy link")
        expect(page.locator("#pg-copied")).to_have_text("Copied.")
        page.click("#mdbook-search-toggle")
        page.keyboard.press("Control+v")
        field = page.locator("#mdbook-searchbar")
        expect(field).to_have_value(re.compile(r"\?check=\w+&version="))
        self.expect_same_run(field.input_value(), "members=10&seed=5&do=0-kill-1").close()

        page.evaluate("delete Navigator.prototype.clipboard")  # As on a site without TLS.
        self.press(page, "Copy link")
        expect(page.locator("#pg-copied")).to_contain_text("copy the link from its address bar")

    def test_false_alarms_are_shown_as_wrong(self) -> None:
        page = self.open("members=10&do=")
        page.select_option("#pg-clock", "10 times as fast")
        for action, side in ("loss-60", "serf"), ("pause-5", "native"):
            follow(page, f"members=10&do=0-{action}")
            result = page.locator(f"#pg-{side} .result")
            expect(result).to_have_text(re.compile(r"All \d+ have .*reported .* after"))
            self.assertEqual(page.locator(f"#pg-{side} .ring").evaluate(TOP_PIXEL), "198,40,40,255")
            expect(result).to_contain_text("wrongly")
            expect(result).to_have_css("color", "rgb(198, 40, 40)")
            expect(page.locator("#pg-curves")).to_contain_text("false alarm (lower is better)")
            photograph(page.locator("#pg-live"), f"false-alarms-{action}")
            follow(page, "members=10&do=0-event-0")
            self.expect_both(page, "All 10 have the event")
            expect(page.locator("#pg-curves")).to_contain_text("share that knows")
            expect(page.locator(".wrong")).to_have_count(0)

    def test_a_link_of_an_earlier_release_plays(self) -> None:
        page = self.open("version=0.1.8-0123abcd&members=10&seed=5&do=1000-kill-1")
        expect(page.locator("#pg-story")).to_contain_text("n1 is killed")
        expect(page.locator("#pg-notice")).to_contain_text("from build 0.1.8-0123abcd")
        expect(page.locator("#pg-notice")).to_contain_text("may also be incomplete")

    def test_a_new_seed_plays_every_action(self) -> None:
        # With any seed, most members still list n9 as failed when it is killed.
        actions = "do=0-cut_40000000-heal_40000001-kill-9"
        page = self.open(f"members=10&{actions}")
        page.select_option("#pg-clock", "10 times as fast")
        self.press(page, "New seed")
        self.assertTrue(page.url.endswith(actions))
        expect(page.locator("#pg-story")).to_contain_text("n9 is killed")
        expect(page.locator("#pg-notice")).to_be_empty()

    def test_a_late_event_is_announced_and_plays_in_slow_motion(self) -> None:
        page = self.open("members=10&do=")
        page.evaluate("""() => {
            const text = (name) => document.getElementById(`pg-${name}`).textContent;
            const watch = () => text("story").includes("event") && (window.first ??= text("time"));
            new MutationObserver(watch).observe(document.getElementById("pg-story"), { childList: true });
        }""")
        follow(page, "members=10&do=300000000-event-3")
        expect(page.locator("#pg-next")).to_have_text(re.compile(r"Next, in [\d.]+ s: n3 sends an event\."))
        expect(page.locator("#pg-story")).to_have_text("n3 sends an event.")
        self.assertEqual(page.evaluate("first"), "0.0 ms later. The clock runs 2100 times slower than real time.")
        expect(page.locator("#pg-next")).to_be_empty()

    def test_healing_mentions_the_remaining_loss(self) -> None:
        page = self.open("members=10&do=0-loss-20")
        self.press(page, "Heal and restart")
        expect(page.locator("#pg-story")).to_contain_text("still loses 20 % of the packets")
        page.locator("#pg-loss").fill("0")
        self.press(page, "Heal and restart")
        expect(page.locator("#pg-story")).to_have_text("Any partition ends, and stopped members restart.")

    def test_a_member_is_drawn_as_running_after_its_pause(self) -> None:
        page = self.open("members=10&do=")
        ring = page.locator("#pg-native .ring")
        running = ring.evaluate(TOP_PIXEL)
        self.assertEqual(running, "119,119,119,255")
        page.select_option("#pg-clock", "10 times as fast")
        for actions in "0-stall-0", "0-pause-0", "0-stall-0_1-event-1":
            follow(page, f"members=10&do={actions}")
            expect(page.locator("#pg-time")).to_contain_text(re.compile(r"^(1[1-9]|[2-9]\d|\d{3,})\.\d s later"))
            self.assertEqual(ring.evaluate(TOP_PIXEL), running, actions)
            follow(page, "members=10&do=")
            expect(page.locator("#pg-story")).to_contain_text("calm")

    def test_the_ready_made_runs_are_on_the_first_screen(self) -> None:
        page = self.open(viewport={"width": 375, "height": 667})
        links = page.locator("p", has_text="ready-made run").get_by_role("link")
        expect(links).to_have_count(6)
        photograph(page, "first-screen")
        for link in links.all():
            expect(link).to_be_in_viewport()
        page.get_by_role("link", name="crash", exact=True).click()
        expect(page.locator("#pg-story")).to_contain_text("n0 is killed")
        expect(page.locator("#pg-story")).to_be_in_viewport()

    def test_the_result_of_the_first_run_is_on_the_first_screen(self) -> None:
        # What a browser's bars leave of the screens of a small laptop and of two phones.
        for width, height in (1366, 650), (375, 553), (360, 560):
            page = self.open(viewport={"width": width, "height": height})
            self.expect_both(page, "All 30 have the event after")
            photograph(page, f"first-result-{width}")
            self.assertEqual(page.evaluate("scrollY"), 0)
            for result in page.locator(".result").all():
                box = result.bounding_box()
                self.assertLessEqual(box["y"] + box["height"], height, width)
            page.close()

    def test_on_a_phone_the_buttons_stay_in_place_and_a_refusal_is_in_view(self) -> None:
        page = self.open("members=10&do=", viewport={"width": 360, "height": 560})
        page.select_option("#pg-clock", "10 times as fast")
        places = set()
        for button in "Send an event", "Kill", "Cut a third off":
            self.press(page, button)
            self.expect_both(page, "after")
            places.add(page.locator("#pg-member").evaluate("it => it.offsetTop"))
        self.assertEqual(len(places), 1, places)
        page.locator("#pg-member").evaluate("it => it.scrollIntoView({ block: 'center' })")
        self.press(page, "Kill")
        expect(page.locator("#pg-notice")).to_contain_text("n0 has stopped")
        expect(page.locator("#pg-notice")).to_be_in_viewport()
        photograph(page, "refusal")

    def test_the_first_link_of_a_page_skips_to_its_content(self) -> None:
        page = self.open()
        page.keyboard.press("Tab")
        expect(page.get_by_role("link", name="Skip to content")).to_be_focused()
        expect(page.get_by_role("link", name="Skip to content")).to_be_in_viewport()
        photograph(page, "skip-link")
        page.keyboard.press("Enter")
        expect(page.locator("main")).to_be_focused()
        expect(page.locator("#pg-notice")).to_be_empty()

    def test_the_links_in_the_manual_lead_to_their_runs(self):
        page = self.open()
        page.get_by_role("link", name="a pause of 10 s").click()
        expect(page.locator("#pg-story")).to_have_text("n0 is paused for 10 s.")
        self.stop_clock(page)
        page.get_by_role("link", name="a pause of 10 s").click()
        expect(page.locator("#pg-live")).to_have_attribute("data-now", "0")
        page.goto((SITE / "docs/how-it-works.html").as_uri())
        page.get_by_role("link", name="Watch a partition").click()
        expect(page.locator("#pg-story")).to_have_text("A third of the members is cut off.")

    def test_the_keyboard_is_enough_and_turns_no_page(self):
        page = self.open("members=10&do=")
        page.focus("#pg-member")
        for key in "ArrowDown", "Tab", "Enter":
            page.keyboard.press(key)
        expect(page.locator("#pg-story")).to_have_text("n1 sends an event.")
        for key in ["Tab"] * 7 + ["ArrowRight"]:
            page.keyboard.press(key)
        expect(page.locator("#pg-story")).to_have_text("The network loses 5 % of the packets.")
        self.assertTrue(page.url.startswith(ADDRESS))

    def test_reduced_motion_turns_the_animation_off(self):
        # Playwright cannot emulate this preference in Firefox, so the browser itself gets it.
        self.browser = self.enterContext(launch(self.playwright, reduces_motion=True))
        page = self.open(reduced_motion="null")
        expect(page.get_by_label("Animate")).not_to_be_checked()
        self.expect_both(page, "All 30 have the event after")

    def test_the_chart_is_measured_refused_and_cancelled(self):
        page = self.open("members=10&do=")
        status, form = page.locator("#pg-status"), page.locator("#pg-inputs")
        form.scroll_into_view_if_needed()
        expect(status).to_have_text("Measured.")
        expect(page.locator("#pg-findings li")).to_have_count(3)
        expect(page.locator("#pg-findings")).to_contain_text("without Serf's periodic repair")

        self.measure(page, members=2, failed=90)
        expect(status).to_contain_text("nobody is left")

        self.measure(page, members=300)
        self.press(page, "Cancel")
        expect(status).to_contain_text("Cancelled")

    def test_a_large_lossy_cluster_shows_progress_and_has_a_bound(self) -> None:
        page = self.open("members=10&do=")
        self.stop_clock(page)
        self.measure(page, members=300, loss=90)
        page.evaluate("""() => {
            const bar = document.getElementById("pg-measured");
            window.shares = [];
            new MutationObserver(() => shares.push(bar.value)).observe(bar, { attributeFilter: ["value"] });
        }""")
        expect(page.locator("#pg-status")).to_have_text(re.compile(r"Measuring cluster \d of 8…"))
        for share in 0.25, 0.5, 0.75:
            page.wait_for_function("share => shares.at(-1) >= share", arg=share)
        expect(page.locator("#pg-status")).to_have_text("Measured.")
        expect(page.locator("#pg-findings")).to_contain_text("reached its limit of packets")
        photograph(page.locator("#pg-convergence"), "chart-cut-short")
        shares = page.evaluate("shares")
        self.assertEqual(shares, sorted(shares))
        self.assertGreater(len({share for share in shares if 0 < share < 1 / 8}), 3, "within the first cluster")

    def test_nothing_is_timed_if_nobody_has_to_find_out(self) -> None:
        page = self.open("members=10&do=0-heal")
        self.expect_both(page, "All 10 already list all members as alive")
        self.measure(page, members=10, failed=90)
        expect(page.locator("#pg-status")).to_contain_text("nobody is left to receive the event")
        expect(page.locator("#pg-findings")).to_be_empty()

    def test_a_tiny_window_does_not_stop_the_run(self) -> None:
        page = self.open("members=10&do=1000000-cut", viewport={"width": 100, "height": 400})
        expect(page.locator("#pg-story")).to_contain_text("cut off")

    def test_the_download_is_small(self):
        files = [SITE / "docs/playground.html", *(SITE / "docs/playground").iterdir()]
        self.assertLessEqual(sum(len(gzip.compress(file.read_bytes())) for file in files), DOWNLOAD_MAX)

    def test_nothing_is_wider_than_the_screen(self):
        for width, theme in (1280, "light"), (1280, "navy"), (375, "light"), (375, "navy"):
            screen = {"width": width, "height": 900}
            page = self.open("do=0-loss-10_0-kill-3_0-stall-8_1500000-event-0", viewport=screen)
            page.click("#mdbook-theme-toggle")
            page.click(f"#mdbook-theme-{theme}")
            page.click("#pg-story")  # Closes the menu.
            expect(page.locator("#pg-native .result")).to_contain_text("have the event after")
            for part in page.locator(".simulator").all():
                self.assertTrue(part.evaluate("part => part.scrollWidth <= part.clientWidth"))
            photograph(page.locator("#pg-live"), f"live-{width}-{theme}")
            photograph(page.locator("#pg-convergence"), f"chart-{width}-{theme}")
            page.close()


class Search(BrowserTest):
    def open(self, name: str) -> Page:
        page = self.new_page()
        page.goto((SITE / f"docs/{name}.html").as_uri())
        page.click("#mdbook-search-toggle")
        page.keyboard.type("swim")
        page.wait_for_selector("#mdbook-searchresults a")
        return page

    def search(self, page: Page, query: str) -> list[str]:
        """Returns the results, each as a page and a heading, such as `settings.html#bind`."""
        page.fill("#mdbook-searchbar", query)
        page.keyboard.press("End")
        expect(page.locator("#mdbook-searchresults-header")).to_contain_text(f"'{query}'")
        links = page.locator("#mdbook-searchresults a").evaluate_all("links => links.map(link => link.href)")
        return [f"{Path(link.path).name}#{link.fragment}" for link in map(urlsplit, links)]

    def expect_among_first_three(self, page: Page, query: str, section: str) -> None:
        found = self.search(page, query)[:3]
        with self.subTest(query):
            self.assertIn(section, found)
            expect(page.locator("#mdbook-searchresults a").nth(found.index(section))).to_be_in_viewport(ratio=0.9)

    def follow_result(self, query: str, section: str) -> Page:
        page = self.open("start")
        position = self.search(page, query).index(section)
        page.locator("#mdbook-searchresults a").nth(position).click()
        page.wait_for_url(re.compile("highlight="))
        return page

    def test_every_command_is_found(self) -> None:
        page = self.open("reference/commands")
        commands = [text.removeprefix("swim ") for text in page.locator("main h2 code").all_text_contents()]
        self.assertLess({"get", "why"}, set(commands))
        for command in commands:
            self.expect_among_first_three(page, f"swim {command}", f"commands.html#swim-{command}")
            self.expect_among_first_three(page, command, f"commands.html#swim-{command}")

    def test_the_key_of_a_setting_leads_to_it(self) -> None:
        page = self.open("reference/settings")
        keys = page.locator("main h3").evaluate_all("headings => headings.map(it => [it.textContent, it.id])")
        self.assertIn(["tags", "tags"], keys)
        for key, setting in keys:
            self.expect_among_first_three(page, key, f"settings.html#{setting}")

    def test_every_flag_leads_to_its_setting(self) -> None:
        page = self.open("reference/settings")
        flags = dict(
            page.locator("main h3").evaluate_all(r"""headings => headings.flatMap(heading => {
            const flag = heading.nextElementSibling.textContent.match(/Flag: (-[\w-]+)/);
            return flag ? [[flag[1], heading.id]] : [];
        })""")
        )
        self.assertEqual(flags["-node"], "node_name")
        for flag, setting in flags.items():
            self.expect_among_first_three(page, flag, f"settings.html#{setting}")
        self.expect_among_first_three(page, "-stall-tol", "settings.html#stall_tolerance")

    def test_every_message_leads_to_its_section(self) -> None:
        page = self.open("troubleshooting")
        codes = page.locator("main h3 code")
        quoted = codes.evaluate_all("codes => codes.map(code => [code.textContent, code.closest('h3').id])")
        self.assertGreater(len(quoted), 30)
        for message, section in quoted:
            line = f"2027/01/09 10:00:01 [ERR] agent: {message.replace('…', 'web-1')} (10.0.0.8:7946)"
            self.expect_among_first_three(page, line, f"troubleshooting.html#{section}")

    def test_a_message_that_no_heading_quotes_leads_to_its_topic(self) -> None:
        page = self.open("start")
        for message, section in [
            ("Error joining the cluster", "troubleshooting.html#a-join-fails"),
            ("Error sending query", "troubleshooting.html#a-query-gets-no-answer"),
            ("Error installing key", "rpc.html#install-key-use-key-remove-key"),
        ]:
            self.expect_among_first_three(page, message, section)

    def test_every_logged_warning_leads_to_its_event(self) -> None:
        page = self.open("reference/log-events")
        rows = page.locator("main tbody tr").evaluate_all(
            "rows => rows.map(row => [row.querySelector('h3').id, row.innerText])"
        )
        warnings = [(event, text) for event, text in rows if re.search("WARN|ERROR", text)]
        quoted = [(event, it) for event, text in warnings for it in re.findall(r'^"(.*)"$', text, re.MULTILINE)]
        self.assertGreater(len(quoted), 40)
        # In these messages, a field supplies the words that tell them from others.
        fields = {
            "key_change_failed": "install key",
            "tls_list_foreign": "crl.pem: a CRL is not signed by any trusted CA, and may have no effect",
        }
        for event, message in quoted:
            text = message.replace("…", fields.get(event, "web-1"), 1).replace("…", "web-1")
            line = f"2027/01/09 10:00:01 [WARN] memberlist: {text}"
            self.expect_among_first_three(page, line, f"log-events.html#{event}")

    def test_a_pasted_error_leads_to_its_text_and_highlights_whole_words(self) -> None:
        line = "2027/01/09 10:00:01 [WARN] memberlist: Was able to connect to a but other probes failed, network may be"
        page = self.follow_result(f"{line} misconfigured", "log-events.html#only_stream_answers")
        row = page.locator("tr", has=page.locator("#only_stream_answers"))
        expect(row).to_be_in_viewport(ratio=0.9)
        self.assertGreaterEqual(row.bounding_box()["y"], page.locator("#mdbook-menu-bar").bounding_box()["height"])
        expect(row.locator("mark", has_text="misconfigured")).to_be_in_viewport()
        photograph(page, "pasted-error")
        for _ in "as it was loaded", "after a click on a heading":
            marks = page.evaluate(MARKS)
            self.assertEqual({text for text, is_whole in marks if not is_whole}, set())
            self.assertEqual({text for text, _ in marks} & {"a", "to", "be", "but"}, set())
            page.locator("main h1 a").click()
        page.locator("mark").first.click()
        expect(page.locator("mark")).to_have_count(0)

    def test_highlights_follow_the_forms_of_a_word(self) -> None:
        for query, section, marked in [
            ("swim why", "commands.html#swim-why", "swim why"),
            ("why", "commands.html#swim-why", "why"),
            ("leaders", "commands.html#swim-leader", "leader"),
            ("-stall-tol", "settings.html#stall_tolerance", "stall-tolerance"),
        ]:
            page = self.follow_result(query, section)
            below = page.locator(f"[id='{section.partition('#')[2]}']").locator("xpath=. | following-sibling::*")
            expect(below.locator("mark", has_text=re.compile(f"^{marked}$")).first).to_be_in_viewport()
            page.close()

    def test_results_emphasise_only_the_words_of_the_query(self) -> None:
        page = self.open("start")
        self.search(page, "a  snapshot")
        emphasised = page.locator("#mdbook-searchresults em")
        expect(emphasised.first).to_be_in_viewport()
        self.assertEqual([word for word in emphasised.all_text_contents() if "snapshot" not in word.lower()], [])

    def test_text_that_is_pasted_without_a_key_is_searched(self) -> None:
        page = self.open("start")
        page.fill("#mdbook-searchbar", "gossip")
        self.assertIn("'gossip'", page.locator("#mdbook-searchresults-header").inner_text())


unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
