// The part of the Trusted Types API that the console uses. TypeScript's DOM library does not have it.

interface Window {
  trustedTypes?: {
    createPolicy(
      name: string,
      rules: { createHTML(text: string): string },
    ): { createHTML(text: string): string };
  };
}
