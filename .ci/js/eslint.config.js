// Run from the repository's root, by `make lintjs`. All files but browserFiles run in Node.js.
import js from "@eslint/js";
import globals from "globals";

const browserFiles = ["raftnode/internal/httpapi/console/static/**", "jepsen-lite/internal/report/**", "examples/rooms/public/**"];

export default [
  js.configs.recommended,
  {
    linterOptions: { reportUnusedDisableDirectives: "error" },
    rules: {
      curly: ["error", "multi-line"],
      eqeqeq: "error",
      "no-eval": "error",
      "no-implied-eval": "error",
      "no-new-func": "error",
      "no-shadow": "error",
      "no-var": "error",
      "prefer-const": "error",
    },
  },
  { ignores: browserFiles, languageOptions: { globals: globals.node } },
  {
    files: browserFiles,
    languageOptions: { globals: globals.browser },
    rules: {
      "no-restricted-properties": [
        "error",
        ...["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTMLUnsafe"].map((property) => ({
          property,
          message: "Users' text must stay text: build elements and text nodes.",
        })),
      ],
    },
  },
];
