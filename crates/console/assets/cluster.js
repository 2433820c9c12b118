// @ts-check
// Shows a chart's values under the pointer.

import { enhance } from './dom.js';

/**
 * Returns a line's points: their horizontal position, and their value as text.
 * @param {SVGPathElement} line
 */
function pointsOf(line) {
  const values = (line.dataset.values ?? '').split('|');
  const positions = [...(line.getAttribute('d') ?? '').matchAll(/[ML]([\d.]+)/g)];
  return positions.map(([, x], at) => ({ x: Number(x), value: values[at] }));
}

/**
 * Replaces the caption's peak with the values nearest to the pointer, and their age.
 * @param {HTMLElement} figure
 */
function followPointer(figure) {
  const [svg, caption] = [figure.querySelector('svg'), figure.querySelector('.peak')];
  const axis = svg?.querySelector('line');
  if (!svg || !caption || !axis) return;
  const peak = caption.textContent;
  const [left, right] = [axis.x1.baseVal.value, axis.x2.baseVal.value];
  const cursor = document.createElementNS('http://www.w3.org/2000/svg', 'path');
  cursor.classList.add('cursor');
  svg.addEventListener('pointermove', (event) => {
    const { x } = new DOMPoint(event.clientX, event.clientY).matrixTransform(svg.getScreenCTM()?.inverse());
    const lines = [.../** @type {NodeListOf<SVGPathElement>} */ (svg.querySelectorAll('.line'))];
    const nearest = lines.flatMap((line) => pointsOf(line).sort((one, other) => Math.abs(one.x - x) - Math.abs(other.x - x)).slice(0, 1));
    const [first] = nearest;
    if (!first) return;
    const seconds = Math.round((Number(svg.dataset.seconds) * (right - first.x)) / (right - left));
    const age = seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
    caption.textContent = `${nearest.map((point) => point.value).join(' and ')}, ${seconds === 0 ? 'now' : `${age} ago`}`;
    cursor.setAttribute('d', `M${first.x} 0V${axis.y1.baseVal.value}`);
    svg.append(cursor);
  });
  svg.addEventListener('pointerleave', () => {
    caption.textContent = peak;
    cursor.remove();
  });
}

enhance('figure.chart', followPointer);
