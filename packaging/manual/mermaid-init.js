// Draws the diagrams. They keep one light theme, so a change of the site's theme need not draw them again.

for (const diagram of document.querySelectorAll("pre.mermaid")) {
  diagram.style.background = "white";
  diagram.style.textAlign = "center";
}

mermaid.initialize({ startOnLoad: true, theme: "neutral" });
