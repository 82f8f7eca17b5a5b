"""Runs the stories against the code of each client's README and of the cart guide, as printed and with a mistake put into it."""

import contextlib
import functools
import importlib

import pytest

from tests.examples import stories
from tests.support.tools import ROOT

PAGES = ["python", "javascript", "go", "java", "rust", "guide"]


def module_of(page):
    return importlib.import_module(f"tests.examples.{page}")


def cases():
    for page in PAGES:
        own = [] if page == "guide" else [stories.quick_start, *stories.SESSION_STORIES]
        for story in stories.CART_STORIES + own:
            yield pytest.param(page, story, id=f"{page}-{story.__name__}", marks=pytest.mark.xdist_group(page))


@pytest.fixture(scope="module")
def shop_of(shop_cluster, tmp_path_factory):
    """Opens the shop of a page when a story first needs it."""
    with contextlib.ExitStack() as stack:

        @functools.cache
        def open_shop(page):
            module = module_of(page)
            command = module.build((ROOT / module.PAGE).read_text(), tmp_path_factory.mktemp(page))
            return stack.enter_context(stories.open_shop(shop_cluster, command))

        yield open_shop


@pytest.mark.examples
@pytest.mark.parametrize(("page", "story"), list(cases()))
def test_story(shop_of, page, story):
    shop = shop_of(page)
    shop.relay.before_next_write(None)
    story(shop)


@pytest.mark.mistakes
@pytest.mark.parametrize(("page", "story"), list(cases()))
def test_story_finds_a_mistake(shop_cluster, tmp_path, page, story):
    module = module_of(page)
    right, wrong = module.MISTAKES[story.__name__]
    text = (ROOT / module.PAGE).read_text()
    assert right in text, "the page has changed"
    command = module.build(text.replace(right, wrong), tmp_path)
    with stories.open_shop(shop_cluster, command) as shop:
        # The driver works, so that it is the mistake that fails the story.
        shop.server.ask("show", stories.new_customer())
        with pytest.raises(AssertionError):
            story(shop)
