import js from "@eslint/js";

const MARKUP_FROM_TEXT = "Users' text must stay text: use textContent, or a template of the server.";

export default [
  js.configs.recommended,
  {
    rules: {
      // tsc knows the browser's names, and reports the unknown ones.
      "no-undef": "off",
      eqeqeq: "error",
      "no-eval": "error",
      "no-new-func": "error",
      "no-var": "error",
      "prefer-const": "error",
      "max-lines-per-function": ["error", 70],
      "no-restricted-properties": [
        "error",
        ...["innerHTML", "outerHTML", "insertAdjacentHTML"].map((property) => ({ property, message: MARKUP_FROM_TEXT })),
      ],
    },
  },
];
