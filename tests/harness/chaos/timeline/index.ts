export { renderViolationPage } from './page.js';
export { renderTimeline } from './picture.js';
