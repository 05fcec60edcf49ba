// This page answers a form. Without a new entry in its place, a reload would post the form again and create another key.
history.replaceState(null, "", location.href);

export {};
