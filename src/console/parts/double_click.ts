/**
 * For `onClickCapture`: drops the second click of a double click. A short write has finished by
 * then, so a button that is disabled meanwhile would still run it twice.
 */
export function ignoreSecondClick(event: MouseEvent): void {
  if (event.detail < 2 || !(event.target instanceof HTMLButtonElement)) return;
  event.preventDefault();
  event.stopPropagation();
}
