// Draws with a shader on the render node that it is given, and prints the renderer and a pixel.
// It declares what it uses, so that building it takes no headers.
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>

enum {
	EGL_NONE = 0x3038, EGL_CONTEXT_CLIENT_VERSION = 0x3098, EGL_OPENGL_ES_API = 0x30a0, EGL_PLATFORM_GBM = 0x31d7,
	GL_TRIANGLES = 4, GL_UNSIGNED_BYTE = 0x1401, GL_FLOAT = 0x1406, GL_RGBA = 0x1908, GL_RENDERER = 0x1f01, GL_RGBA8 = 0x8058,
	GL_FRAGMENT_SHADER = 0x8b30, GL_VERTEX_SHADER = 0x8b31, GL_COLOR_ATTACHMENT0 = 0x8ce0, GL_FRAMEBUFFER = 0x8d40, GL_RENDERBUFFER = 0x8d41,
};

void *gbm_create_device(int);
void *eglGetPlatformDisplay(unsigned, void *, const void *);
void *eglCreateContext(void *, void *, void *, const int *);
unsigned eglInitialize(void *, int *, int *), eglBindAPI(unsigned), eglMakeCurrent(void *, void *, void *, void *);
unsigned glCreateProgram(void), glCreateShader(unsigned), glGetError(void);
const char *glGetString(unsigned);
void glShaderSource(unsigned, int, const char **, const int *), glCompileShader(unsigned), glAttachShader(unsigned, unsigned);
void glLinkProgram(unsigned), glUseProgram(unsigned);
void glGenRenderbuffers(int, unsigned *), glBindRenderbuffer(unsigned, unsigned), glRenderbufferStorage(unsigned, unsigned, int, int);
void glGenFramebuffers(int, unsigned *), glBindFramebuffer(unsigned, unsigned), glFramebufferRenderbuffer(unsigned, unsigned, unsigned, unsigned);
void glVertexAttribPointer(unsigned, int, unsigned, unsigned char, int, const void *), glEnableVertexAttribArray(unsigned);
void glViewport(int, int, int, int), glDrawArrays(unsigned, int, int), glReadPixels(int, int, int, int, unsigned, unsigned, void *);

static void require(int ok, const char *what) {
	if (!ok) {
		fprintf(stderr, "draw: could not %s\n", what);
		exit(1);
	}
}

static void start(const char *node) {
	int fd = open(node, O_RDWR);
	require(fd >= 0, "open the node");
	void *device = gbm_create_device(fd);
	require(device != NULL, "load a driver");
	void *display = eglGetPlatformDisplay(EGL_PLATFORM_GBM, device, NULL);
	require(display && eglInitialize(display, NULL, NULL) && eglBindAPI(EGL_OPENGL_ES_API), "start EGL");
	void *context = eglCreateContext(display, NULL, NULL, (int[]){EGL_CONTEXT_CLIENT_VERSION, 3, EGL_NONE});
	require(context && eglMakeCurrent(display, NULL, NULL, context), "make a context");
}

static void attach(unsigned program, unsigned kind, const char *source) {
	unsigned shader = glCreateShader(kind);
	glShaderSource(shader, 1, &source, NULL);
	glCompileShader(shader);
	glAttachShader(program, shader);
}

int main(int argc, char **argv) {
	require(argc == 2, "find one node in the arguments");
	start(argv[1]);

	unsigned picture, frame;
	glGenRenderbuffers(1, &picture);
	glBindRenderbuffer(GL_RENDERBUFFER, picture);
	glRenderbufferStorage(GL_RENDERBUFFER, GL_RGBA8, 16, 16);
	glGenFramebuffers(1, &frame);
	glBindFramebuffer(GL_FRAMEBUFFER, frame);
	glFramebufferRenderbuffer(GL_FRAMEBUFFER, GL_COLOR_ATTACHMENT0, GL_RENDERBUFFER, picture);
	glViewport(0, 0, 16, 16);

	// The red, green and blue of a pixel are its x, its y and their product.
	unsigned program = glCreateProgram();
	attach(program, GL_VERTEX_SHADER, "attribute vec4 corner; void main() { gl_Position = corner; }");
	attach(program, GL_FRAGMENT_SHADER, "precision highp float; void main() {"
		"vec2 at = floor(gl_FragCoord.xy); gl_FragColor = vec4(at, at.x * at.y, 255.0) / 255.0; }");
	glLinkProgram(program);
	glUseProgram(program);
	static const float corners[] = {-1, -1, 3, -1, -1, 3};
	glVertexAttribPointer(0, 2, GL_FLOAT, 0, 0, corners);
	glEnableVertexAttribArray(0);
	glDrawArrays(GL_TRIANGLES, 0, 3);

	unsigned char pixel[4] = {0};
	glReadPixels(7, 11, 1, 1, GL_RGBA, GL_UNSIGNED_BYTE, pixel);
	require(glGetError() == 0, "draw");
	printf("renderer %s\npixel %d %d %d %d\n", glGetString(GL_RENDERER), pixel[0], pixel[1], pixel[2], pixel[3]);
	return 0;
}
