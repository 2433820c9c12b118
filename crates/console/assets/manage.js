// @ts-check
// Favourite topics.

import { enhance } from './dom.js';

const FAVOURITES = 'favourite topics';

/** @returns {string[]} */
function favourites() {
  try {
    const names = JSON.parse(localStorage.getItem(FAVOURITES) ?? '[]');
    return Array.isArray(names) ? names.map(String) : [];
  } catch {
    return [];
  }
}

/**
 * Adds a favourite toggle to a topic. Favourites are stored in the browser, and shown above the topic list.
 * @param {HTMLElement} slot
 */
function showStar(slot) {
  const name = slot.dataset.favourite ?? '';
  const star = document.createElement('button');
  star.className = 'star';
  star.ariaLabel = `Favourite ${name}`;
  star.ariaPressed = String(favourites().includes(name));
  star.addEventListener('click', () => {
    const others = favourites().filter((one) => one !== name);
    const isChosen = star.ariaPressed !== 'true';
    localStorage.setItem(FAVOURITES, JSON.stringify(isChosen ? [...others, name].sort() : others));
    star.ariaPressed = String(isChosen);
    listFavourites();
  });
  slot.replaceChildren(star);
}

function listFavourites() {
  const list = document.getElementById('favourites');
  const names = favourites();
  if (!list) return;
  list.hidden = names.length === 0;
  list.replaceChildren(...names.map((name) => {
    const link = document.createElement('a');
    link.href = `/console/topics/${encodeURIComponent(name)}`;
    link.textContent = `★ ${name}`;
    return link;
  }));
}

enhance('[data-favourite]', showStar);
enhance('#favourites', listFavourites);
