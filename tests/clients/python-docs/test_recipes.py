"""The Java and Go recipes of the docs are excerpts of files that the suites java and go-franz compile and run."""

import re

import pytest

import pages

PAGE = pages.HERE.parents[2] / "docs/get-started/use-in-tests.md"


@pytest.mark.parametrize("language", ["java", "go"])
def test_each_recipe_is_the_end_of_the_file_that_it_links_to(language: str) -> None:
    text = PAGE.read_text()
    recipes = re.findall(rf"\]\(([^)\n]+)\)[^\n]*\n```{language}\n(.*?)```", text, re.DOTALL)
    assert len(recipes) == text.count(f"```{language}\n") > 0
    for link, recipe in recipes:
        assert (PAGE.parent / link).read_text().endswith(recipe), link
